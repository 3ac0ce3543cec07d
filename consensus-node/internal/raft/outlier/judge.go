package outlier

import (
	"slices"
	"time"
)

// judgePeer compares a commit that waits for v with one that does not.
func (d *Detector) judgePeer(now time.Duration, v *voter) {
	reference, jitter, ok := d.reference(now, v)
	switch {
	case !ok || !d.current(now, v):
		v.suspicion.fast()
	case v.link.answered(now, silentRounds*d.interval):
		d.compare(now, v, v.link.lateness(now, d.interval)-slowFactor*jitter, reference)
	}
	if !v.suspicion.confirmed && v.suspicion.score >= scoreLikely && d.shared(now, v) {
		v.suspicion.confirm(now)
	}
}

// reference returns what the fastest quorum that includes this member and not the given one adds to a commit, and
// the jitter of its links. It returns false if there is no such quorum.
func (d *Detector) reference(now time.Duration, without *voter) (added, jitter time.Duration, ok bool) {
	delays, jitters := make([]time.Duration, 0, 8), make([]time.Duration, 0, 8) // on the stack
	for _, v := range d.voters {
		if v != d.self && v != without && !v.report.GetFaulty() && v.link.answered(now, silentRounds*d.interval) {
			jitters = append(jitters, v.link.jitter)
			detour := max(0, v.link.distance()-without.link.distance())
			delays = append(delays, detour+v.link.lateness(now, d.interval)+time.Duration(v.report.GetSyncNs()))
		}
	}
	needed := d.quorum() - 1
	if len(delays) < needed {
		return 0, 0, false
	}
	slices.Sort(delays)
	slices.Sort(jitters)
	return max(delays[needed-1], time.Duration(d.self.report.GetSyncNs())), jitters[needed-1], true
}

// compare updates v's score.
func (d *Detector) compare(now time.Duration, v *voter, lateness, reference time.Duration) {
	added, cause := delay(v.report, lateness)
	switch age := time.Duration(v.report.GetSyncAgeNs()); {
	case slow(added, reference):
		v.suspicion.slow(now, Verdict{Member: v.id, Cause: cause, Delay: added, Reference: reference})
	case age > recentFor && age < staleRounds*d.interval && slow(time.Duration(v.report.GetSyncNs()), reference):
		// Writes are rare and the last one was slow, so the next one decides.
	default:
		v.suspicion.fast()
	}
}

// shared reports whether a quorum suspects v, as this member does, and one of them is certain.
func (d *Detector) shared(now time.Duration, v *voter) bool {
	suspecting, certain := 1, v.suspicion.score >= scoreCertain
	for _, by := range d.voters {
		if s := d.suspicionOf(now, by, v); s != nil && by != d.self && by != v {
			suspecting++
			certain = certain || s.GetConfirmed() || s.GetScore() >= scoreCertain
		}
	}
	return certain && suspecting >= d.quorum()
}

// judgeSelf marks this member as degraded while its log hangs. That needs no witnesses, of which a broken link may
// leave too few.
func (d *Detector) judgeSelf(now time.Duration, local Local) {
	s := &d.self.suspicion
	if !local.Hung {
		s.fast()
		return
	}
	s.score = scoreCertain
	s.slow(now, Verdict{Member: d.self.id, Cause: Disk, Delay: local.Sync.Took})
	if !s.confirmed {
		s.confirm(now)
	}
}
