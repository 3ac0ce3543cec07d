package liveness

import (
	"slices"
	"sort"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

const (
	// samplesMax limits the samples of a Timeline. At ten a second they cover more than the checkpoint interval of five minutes.
	samplesMax = 4096
	// sampleSpacing is the time within which samples are merged.
	sampleSpacing = 50 * time.Millisecond
	// shortestOutage is the shortest time without a leader or a lease-service that does not count against leases.
	shortestOutage = Removal
)

// Timeline remembers by when this node had applied each part of the lease sequence. A lease-service instance that starts learns from it
// how old the checkpoints are. It is local to the node and not replicated; every answer errs towards a younger age.
//
// The zero value is ready for use, by one goroutine at a time.
type Timeline struct {
	samples []sample // in sequence order
	view    *feedv1.View
	// settled is when no owner under a view before the current one can acknowledge keepalives any more.
	settled time.Duration
	// down is set while leases cannot be renewed at all, since downSince.
	down      bool
	downSince time.Duration
}

// sample records that the lease sequence had reached a number at a time, and what Timeline.settled was then.
type sample struct {
	sequence    uint64
	first       time.Duration // the earliest of the observations merged into this sample
	at, settled time.Duration
}

// Observe records the lease sequence and view that the node had applied before now. It ignores a state older than the last one.
func (t *Timeline) Observe(now time.Duration, sequence uint64, view *feedv1.View, hasLeader bool) {
	var last *sample
	if len(t.samples) > 0 {
		if last = &t.samples[len(t.samples)-1]; sequence < last.sequence {
			return
		}
	}
	t.trackOutage(now, !hasLeader || len(view.GetInstances()) == 0)
	settled := t.settled
	if last == nil || view.GetEpoch() != t.view.GetEpoch() {
		if t.leavesOwnership(sequence, view) {
			t.settled = now + Removal
		}
		t.view = view
	}
	switch {
	case last != nil && sequence == last.sequence:
	case last != nil && now-last.first < sampleSpacing && settled == t.settled:
		last.sequence, last.at = sequence, now
	default:
		if len(t.samples) == samplesMax {
			t.samples = t.samples[1:]
		}
		t.samples = append(t.samples, sample{sequence: sequence, first: now, at: now, settled: t.settled})
	}
}

// leavesOwnership reports whether an instance may have lost leases on the way to view while it could still acknowledge their keepalives.
func (t *Timeline) leavesOwnership(sequence uint64, view *feedv1.View) bool {
	switch {
	case sequence == view.GetEpoch():
		return false // nothing but views so far: there has never been a lease
	case t.view == nil || view.GetEpoch() != t.view.GetEpoch()+1:
		return true
	}
	stayed := len(t.view.GetInstances()) - len(view.GetDeparted())
	joined := len(view.GetInstances()) - stayed
	return stayed > 0 && joined > 0 || slices.ContainsFunc(view.GetDeparted(), func(d *feedv1.Departed) bool { return !d.GetReleased() })
}

// trackOutage takes an outage out of all ages when it ends.
func (t *Timeline) trackOutage(now time.Duration, down bool) {
	if down == t.down {
		return
	}
	if outage := t.outage(now); outage > 0 {
		for i := range t.samples {
			s := &t.samples[i]
			shift := min(outage, now-s.at) // a sample may date from within the outage
			s.at, s.settled = s.at+shift, s.settled+shift
		}
	}
	t.down, t.downSince = down, now
}

// outage returns the length of the current outage, or 0 if there is none or it is too short to count.
func (t *Timeline) outage(now time.Duration) time.Duration {
	if t.down && now-t.downSince >= shortestOutage {
		return now - t.downSince
	}
	return 0
}

// Age returns how much of a checkpoint's remaining time has elapsed at now, at least. sequence is the checkpoint's number, which must
// have been observed. capped is set for a checkpoint of the whole TTL: it counts only from when former owners could no longer renew the
// lease, so its age may be negative.
func (t *Timeline) Age(now time.Duration, sequence uint64, capped bool) time.Duration {
	s := t.samples[sort.Search(len(t.samples), func(i int) bool { return t.samples[i].sequence >= sequence })]
	age := max(now-s.at-t.outage(now), 0)
	if capped {
		age -= max(s.settled-s.at, 0)
	}
	return age
}

// SettledIn returns how much longer, at most, an owner under a view before the last observed one may acknowledge keepalives.
func (t *Timeline) SettledIn(now time.Duration) time.Duration { return max(t.settled-now, 0) }
