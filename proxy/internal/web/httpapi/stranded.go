package httpapi

import (
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// cutOffAfter is how long a proxy must lack a leader while others have one. The balancer takes up to 1 T to learn
	// that the others have lost theirs too. With the 3 T to detect silent nodes, it must save a lease of 10 T.
	cutOffAfter = timing.T * 3 / 2
	// failingAfter replaces cutOffAfter for failures that overload can cause, or that proxies detect at different times.
	// It is also the time that a proxy gets to reconnect after an outage of all proxies.
	failingAfter = 5 * timing.T
)

// stranding decides from a load balancer's checks whether the clients of this proxy would be better served by another.
// The proxy cannot decide that alone: a cluster that is down looks the same as one from which it is cut off.
// It is safe for concurrent use.
type stranding struct {
	mu sync.Mutex
	// failingSince and cutOffSince are the first of the latest checks that found those states, or zero.
	failingSince, cutOffSince time.Time
	// outageAt is the last check at which the balancer had no healthy proxy.
	outageAt time.Time
}

// finding is the result of one check.
type finding struct {
	// failing means that the proxy is unhealthy, and cutOff that it reaches no leader.
	failing, cutOff bool
	// healthy is the number of proxies that the balancer counts as healthy.
	healthy uint64
}

// observe records a check, and reports whether the balancer should close the proxy's connections.
func (s *stranding) observe(now time.Time, f finding, model timing.Model) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	lasted := func(since *time.Time, holds bool, wait timing.Wait) bool {
		if !holds {
			*since = time.Time{}
		} else if since.IsZero() {
			*since = now
		}
		return holds && now.Sub(*since) >= model.Of(wait)
	}
	failing := lasted(&s.failingSince, f.failing, failingAfter)
	cutOff := lasted(&s.cutOffSince, f.cutOff, cutOffAfter)
	if f.healthy == 0 {
		s.outageAt = now
	}
	return (failing || cutOff) && now.Sub(s.outageAt) >= model.Of(failingAfter)
}

// stranded returns why the clients of this proxy should move to one of the healthy ones, or "". A proxy that drains
// moves its clients itself.
func (a *API) stranded(healthy uint64) (reason string) {
	if a.Draining() {
		return ""
	}
	state, _ := a.config.Topology.State()
	reason = a.knownFailure(false)
	found := finding{failing: reason != "", cutOff: state.Leader == 0 || state.LeaderErr() != nil, healthy: healthy}
	if !a.stranding.observe(time.Now(), found, a.config.Topology.Timing()) {
		return ""
	}
	return reason
}
