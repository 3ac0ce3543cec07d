package outlier

import (
	"time"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// The causes of a Verdict.
const (
	Disk    = "disk"
	CPU     = "cpu"
	Network = "network"
)

const (
	// A member is slow in a round if its delay exceeds slowFactor times the reference by slowMargin.
	slowFactor = 3
	slowMargin = 15 * time.Millisecond
	// A suspicion is confirmed when one voter's score is scoreCertain, and that of a quorum scoreLikely.
	scoreCertain = 15
	scoreLikely  = 5
	// A process that uses all of its CPUs may answer this much later, and sync this much longer, without
	// being slow: its goroutines wait for each other, as they would on any member with that load.
	busyLateness = 400 * time.Millisecond
	busySync     = 100 * time.Millisecond
	// A suspicion stays confirmed until the member has been fast for holdLeast. The time doubles with each
	// relapse within relapseWindow, up to holdMax. A longer hold would keep clients away from a member, and report
	// it as slow, long after its repair.
	holdLeast     = 15 * time.Second
	holdMax       = 4 * time.Minute
	relapseWindow = 16 * time.Minute
)

// delay returns what a member adds to a commit, and the main cause. report is the member's own, and lateness
// is by how much its answers are late.
func delay(report *peerv1.LatencyReport, lateness time.Duration) (_ time.Duration, cause string) {
	busy := time.Duration(report.GetBusyPercent())
	late := max(0, lateness-busyLateness*busy/100)
	sync := max(0, time.Duration(report.GetSyncNs())-busySync*busy/100)
	if time.Duration(report.GetSyncAgeNs()) > recentFor {
		sync = 0
	}
	switch {
	case time.Duration(report.GetStallNs()) > (late+sync)/3:
		return late + sync, CPU
	case sync > late:
		return late + sync, Disk
	}
	return late + sync, Network
}

func slow(delay, reference time.Duration) bool { return delay > slowFactor*reference+slowMargin }

// suspicion is this voter's evidence against one member.
type suspicion struct {
	score uint32
	// last is the measurement of the last slow round. Its cause does not change once it is confirmed.
	last      Verdict
	confirmed bool
	// until is when the confirmation ends, hold after the last evidence.
	until, hold time.Duration
}

// slow records a round in which the member was slow.
func (s *suspicion) slow(now time.Duration, measured Verdict) {
	s.score = min(s.score+1, scoreCertain)
	if s.confirmed {
		measured.Cause = s.last.Cause
		if s.score >= 2*scoreLikely {
			s.until = now + s.hold
		}
	}
	s.last = measured
}

// fast records a round without evidence against the member. Evidence of packet loss lasts longer, because TCP
// stalls in bursts, and on each link at other times.
func (s *suspicion) fast() {
	if s.last.Cause == Network && s.score > 0 {
		s.score--
		return
	}
	s.score = s.score * 2 / 3
}

func (s *suspicion) confirm(now time.Duration) {
	if s.hold == 0 || now-s.until > relapseWindow {
		s.hold = holdLeast
	} else {
		s.hold = min(2*s.hold, holdMax)
	}
	s.confirmed, s.until = true, now+s.hold
}

func (s *suspicion) expire(now time.Duration) {
	if s.confirmed && now >= s.until {
		s.confirmed, s.score = false, 0
	}
}

// message returns the suspicion for a report, or nil if it is too weak to matter.
func (s *suspicion) message() *peerv1.Suspicion {
	if !s.confirmed && s.score < scoreLikely {
		return nil
	}
	return &peerv1.Suspicion{
		MemberId: s.last.Member, Score: s.score, Confirmed: s.confirmed,
		Cause: s.last.Cause, DelayNs: int64(s.last.Delay), ReferenceNs: int64(s.last.Reference),
	}
}
