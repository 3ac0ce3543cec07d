package outlier

import (
	"slices"
	"time"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

const (
	// After silentRounds without an echo, a peer may be dead or paused rather than slow, and its score stops
	// changing. After staleRounds, nothing that it has reported counts any more.
	silentRounds = 8
	staleRounds  = 35
	// votersLeast is the smallest cluster that has a quorum without one of its voters.
	votersLeast = 3
)

// Local is what a member measures about itself.
type Local struct {
	// Sync is the latency of its log.
	Sync Latency
	// Commit is the time from appending an entry to committing it, measured while the member led.
	Commit Latency
	// Read is the duration of its read index rounds.
	Read Latency
	// Work is the number of its log entries and read index rounds so far.
	Work uint64
	// CPU is the CPU time of its process so far, divided by the number of CPUs that the process may use.
	CPU time.Duration
	// Faulty is set if it must not lead because of a storage fault.
	Faulty bool
	// Hung is set if its log has stopped, and the others can work without it.
	Hung bool
	// Priority is its preference for leading, and Yielding is set while it does not want to lead.
	Priority int64
	Yielding bool
	// Neutral is set if it only measures, and suspects no member.
	Neutral bool
}

// Verdict says that a member is degraded.
type Verdict struct {
	Member uint64
	Cause  string
	// Delay is what the member added to a commit when it was last slow, and Reference what a quorum without
	// it added.
	Delay, Reference time.Duration
	// ByQuorum is false if the member has only judged itself.
	ByQuorum bool
}

// voter is what a Detector knows of one voter, which may be its own member.
type voter struct {
	id        uint64
	report    *peerv1.LatencyReport // the latest, or nil
	link      link
	suspicion suspicion
}

// Detector is one voter's part in finding degraded members. It is not safe for concurrent use.
type Detector struct {
	self                *voter
	voters              []*voter // by ID; empty unless Active
	heartbeat, interval time.Duration
	due                 time.Duration // 0 before the first round
	stalls              samples
	// rounds holds the times of the last rounds, and cpu the values of Local.CPU then.
	rounds, cpu samples
	// calmFrom is when the last evidence is old enough to rest, and ticked the last call of Tick.
	calmFrom, ticked time.Duration
	// work is Local.Work at the start of the current workPeriod, which ends at workUntil.
	work      uint64
	workUntil time.Duration
	resting   bool
	// distancesFrom is the first round that reported the current distances.
	distancesFrom time.Duration
}

// Linux enforces CPU limits in periods of heartbeatLeast. Eight rounds sample all phases of such a period.
const heartbeatLeast = 100 * time.Millisecond

// New returns the Detector of member self, in a cluster with the given heartbeat interval.
func New(self uint64, heartbeat time.Duration) *Detector {
	return &Detector{self: &voter{id: self}, heartbeat: heartbeat, interval: max(heartbeat, heartbeatLeast) * 7 / 8}
}

// SetVoters sets the current voters.
func (d *Detector) SetVoters(ids []uint64) {
	if len(ids) < 2 || !slices.Contains(ids, d.self.id) {
		*d = *New(d.self.id, d.heartbeat)
		return
	}
	var voters []*voter
	for _, id := range slices.Sorted(slices.Values(ids)) {
		v := d.voter(id)
		if v == nil {
			v = &voter{id: id}
		}
		voters = append(voters, v)
	}
	d.voters = voters
}

func (d *Detector) voter(id uint64) *voter {
	if id == d.self.id {
		return d.self
	}
	if i := slices.IndexFunc(d.voters, func(v *voter) bool { return v.id == id }); i >= 0 {
		return d.voters[i]
	}
	return nil
}

func (d *Detector) quorum() int { return len(d.voters)/2 + 1 }

// Active reports whether rounds are needed: this member is one of at least two voters.
func (d *Detector) Active() bool { return len(d.voters) > 0 }

// Due returns the time of the next round.
func (d *Detector) Due() time.Duration { return d.due }

// Receive records another voter's report, which it retains. It may end a rest, which makes a round due.
func (d *Detector) Receive(now time.Duration, from uint64, report *peerv1.LatencyReport) {
	if v := d.voter(from); v != nil && v != d.self {
		if len(report.GetDistances()) == 0 {
			report.Distances = v.report.GetDistances()
		}
		v.report = report
		if slowest := v.link.receive(now, report); slowest > v.link.distance()*5/4+slowMargin {
			d.wake(now)
		} else if d.resting && !report.GetCalm() {
			d.resting, d.due = false, now
		}
	}
}

// Round judges each voter, and calls send with the report for each of the others. send must not retain it.
func (d *Detector) Round(now time.Duration, local Local, send func(to uint64, report *peerv1.LatencyReport)) {
	if d.eventful(local) {
		d.wake(now)
	}
	report := d.measure(now, local)
	distances := report.GetDistances()
	if !slices.EqualFunc(distances, d.self.report.GetDistances(), sameDistance) {
		d.distancesFrom = now
	}
	d.self.report = report
	for _, v := range d.voters {
		v.suspicion.expire(now)
		switch {
		case local.Neutral || len(d.voters) < votersLeast:
			v.suspicion = suspicion{}
		case v == d.self:
			d.judgeSelf(now, local)
		default:
			d.judgePeer(now, v)
		}
		if s := v.suspicion.message(); s != nil {
			report.Suspicions = append(report.Suspicions, s)
		}
	}
	report.Calm = d.calm(now)
	d.restIfAllCalm(now)
	for _, v := range d.voters {
		if v == d.self {
			continue
		}
		if d.hasDistances(v) {
			report.Distances = nil
		}
		report.Echoes = v.link.send(now)
		send(v.id, report)
		report.Distances = distances
	}
}

// measure schedules the next round and returns this member's own figures.
func (d *Detector) measure(now time.Duration, local Local) *peerv1.LatencyReport {
	if d.due == 0 {
		d.due = now
	}
	stall := max(0, now-d.due)
	if d.resting = false; stall > slowMargin {
		d.wake(now)
	}
	d.due = min(d.due, now) + (stall/d.interval+1)*d.interval
	d.stalls.add(stall)
	d.rounds.add(now)
	d.cpu.add(local.CPU)
	const oldest = len(d.rounds) - 1
	busy := 100 * (local.CPU - d.cpu[oldest]) / max(1, now-d.rounds[oldest])
	return &peerv1.LatencyReport{
		SentNs: int64(now), SyncNs: int64(local.Sync.Took), SyncAgeNs: int64(local.Sync.Age),
		StallNs: int64(typical(d.stalls)), BusyPercent: uint32(min(max(busy, 0), 100)),
		Faulty:    local.Faulty,
		Distances: d.distances(now), Priority: local.Priority, Yielding: local.Yielding, KeepsDistances: true,
	}
}

// current reports whether the voter's report counts.
func (d *Detector) current(now time.Duration, v *voter) bool {
	return v == d.self || v.link.answered(now, staleRounds*d.interval)
}

// Replaceable reports whether a voter that is neither degraded nor faulty is there to lead.
func (d *Detector) Replaceable(now time.Duration) bool {
	return slices.ContainsFunc(d.voters, func(v *voter) bool {
		_, degraded := d.verdict(now, v)
		return !degraded && !v.report.GetFaulty() && d.reaches(now, v)
	})
}

// Verdicts returns the degraded members in ID order.
func (d *Detector) Verdicts(now time.Duration) (verdicts []Verdict) {
	for _, v := range d.voters {
		if verdict, degraded := d.verdict(now, v); degraded {
			verdicts = append(verdicts, verdict)
		}
	}
	return verdicts
}

// verdict depends only on the latest reports, so all voters that hear each other reach the same one.
func (d *Detector) verdict(now time.Duration, about *voter) (verdict Verdict, degraded bool) {
	others := 0
	for _, by := range d.voters {
		s := d.suspicionOf(now, by, about)
		if !s.GetConfirmed() {
			continue
		}
		if by == about {
			degraded = true
		} else {
			others++
		}
		verdict = Verdict{
			Member: about.id, Cause: s.GetCause(), Delay: time.Duration(s.GetDelayNs()), Reference: time.Duration(s.GetReferenceNs()),
			ByQuorum: others >= d.quorum(),
		}
	}
	return verdict, degraded || verdict.ByQuorum
}

// suspicionOf returns what one voter currently reports about another, or nil.
func (d *Detector) suspicionOf(now time.Duration, by, about *voter) *peerv1.Suspicion {
	for _, s := range by.report.GetSuspicions() {
		if s.GetMemberId() == about.id && d.current(now, by) {
			return s
		}
	}
	return nil
}
