package liveness

import (
	"slices"
	"sort"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

const (
	// samplesMax limits the samples of Ages. At ten a second they cover more than the checkpoint interval of five minutes.
	samplesMax = 4096
	// sampleSpacing is the time within which samples are merged.
	sampleSpacing = 50 * time.Millisecond
	// shortestOutage is how long the cluster must lack a leader or any lease-service for that time to be left
	// out of checkpoint ages. Shorter outages count as elapsed lease time.
	shortestOutage = Removal
)

// Ages records the times by which this node had applied the numbers of the lease sequence. From them, a
// starting lease-service instance learns how long ago each lease's remaining TTL was checkpointed. It is
// local to the node and not replicated, and may underestimate an age but never overestimates it.
//
// The zero value is ready for use, by one goroutine at a time.
type Ages struct {
	// HasLeases says whether the lease table that is passed to Observe next holds a lease.
	HasLeases bool

	samples    []sample // in sequence order
	membership *feedv1.View
	// settled is the time after which no instance can still acknowledge keepalives under an earlier
	// lease-service membership.
	settled time.Duration
	// down is set while no lease can be renewed, for lack of a leader or of lease-services. downSince is when
	// that began.
	down      bool
	downSince time.Duration
}

// sample records that the node had applied the lease sequence up to sequence by the time at. settled is the
// value of Ages.settled at that time.
type sample struct {
	sequence    uint64
	first       time.Duration // the earliest of the observations merged into this sample
	at, settled time.Duration
}

// Observe records the lease sequence and lease-service membership (view) that the node had applied before
// now. It ignores a state older than the last one.
func (t *Ages) Observe(now time.Duration, sequence uint64, view *feedv1.View, hasLeader bool) {
	var last *sample
	if len(t.samples) > 0 {
		if last = &t.samples[len(t.samples)-1]; sequence < last.sequence {
			return
		}
	}
	t.trackOutage(now, !hasLeader || len(view.GetInstances()) == 0)
	settled := t.settled
	if last == nil || view.GetEpoch() != t.membership.GetEpoch() {
		if t.leavesOwnership(sequence, view) {
			t.settled = now + Removal
		}
		t.membership = view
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

// leavesOwnership reports whether the change from the last observed membership to view may have moved leases
// away from an instance that can still acknowledge their keepalives.
func (t *Ages) leavesOwnership(sequence uint64, view *feedv1.View) bool {
	switch {
	case sequence == view.GetEpoch() && !t.HasLeases: // the end of an import skips an epoch, which hides one grant
		return false // all changes so far were membership changes, so there has never been a lease
	case t.membership == nil || view.GetEpoch() != t.membership.GetEpoch()+1:
		return true
	}
	stayed := len(t.membership.GetInstances()) - len(view.GetDeparted())
	joined := len(view.GetInstances()) - stayed
	return stayed > 0 && joined > 0 || slices.ContainsFunc(view.GetDeparted(), func(d *feedv1.Departed) bool { return !d.GetReleased() })
}

// trackOutage records the start or end of an outage. At the end, it moves the samples forward in time, so
// that the outage does not count towards checkpoint ages.
func (t *Ages) trackOutage(now time.Duration, down bool) {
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
func (t *Ages) outage(now time.Duration) time.Duration {
	if t.down && now-t.downSince >= shortestOutage {
		return now - t.downSince
	}
	return 0
}

// Age returns a lower bound on how much of a checkpoint's remaining TTL has elapsed at now. sequence is the
// checkpoint's lease sequence number, which Observe must have reached. capped is set if the checkpoint
// recorded the full TTL: that counts down only from when former owners can no longer renew the lease, so its
// age may be negative.
func (t *Ages) Age(now time.Duration, sequence uint64, capped bool) time.Duration {
	s := t.samples[sort.Search(len(t.samples), func(i int) bool { return t.samples[i].sequence >= sequence })]
	age := max(now-s.at-t.outage(now), 0)
	if capped {
		age -= max(s.settled-s.at, 0)
	}
	return age
}

// SettledIn returns how much longer, at most, an instance may acknowledge keepalives under a lease-service
// membership older than the last observed one.
func (t *Ages) SettledIn(now time.Duration) time.Duration { return max(t.settled-now, 0) }
