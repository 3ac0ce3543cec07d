package assignment

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// unreachableAfter is how long requests must arrive through the nodes, and none directly, before the
	// instance counts as unreachable. Proxies probe every second.
	unreachableAfter = 3 * timing.T
	// forwardedGapMax is the longest pause in a series of forwarded requests.
	forwardedGapMax = timing.T * 5 / 2
	// An instance stays unreachable for holdLeast after the last evidence. The time doubles with each
	// relapse within holdMax, so that a flapping link soon stops moving leases.
	holdLeast = 10 * timing.T
	holdMax   = 300 * timing.T
)

// Reach decides from the paths that requests took whether proxies can dial the instance. It is
// unreachable if some proxy needs the nodes to reach it and no other process reaches it directly.
// Without requests it is reachable. The zero value is ready to use.
type Reach struct {
	// forwarding is set if the requests from first to last were all forwarded.
	forwarding  bool
	first, last time.Duration
	// until is when the instance is reachable again, hold after the last evidence.
	until, hold time.Duration
}

// Direct records a request that another process sent to the advertised address.
func (r *Reach) Direct() { r.forwarding = false }

// Forwarded records a request that arrived through a node at now.
func (r *Reach) Forwarded(now time.Duration, model timing.Model) {
	if !r.forwarding || now-r.last > model.Of(forwardedGapMax) {
		r.forwarding, r.first = true, now
	}
	if r.last = now; now-r.first < model.Of(unreachableAfter) {
		return
	}
	switch {
	case r.hold == 0 || now-r.until > model.Of(holdMax):
		r.hold = model.Of(holdLeast)
	case r.Reachable(now):
		r.hold = min(2*r.hold, model.Of(holdMax))
	}
	r.until = now + r.hold
}

// Reachable reports whether the instance counts as reachable at now.
func (r *Reach) Reachable(now time.Duration) bool { return now >= r.until }
