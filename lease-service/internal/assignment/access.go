package assignment

import (
	"slices"
	"time"
)

// Surroundings is what the consensus nodes report about the processes between the clients and an instance.
type Surroundings struct {
	// Term is the Raft term of the leader, or 0 if none is known.
	Term uint64
	// Proxies identifies each running proxy by the start of its process. It may have duplicates.
	Proxies []uint64
	// Partial is set if too few nodes report to determine which proxies are running.
	Partial bool
}

// Access detects the outages that an instance's own heartbeats may not show: a change of leader, and the loss of
// all proxies. The zero value has seen nothing and is ready to use.
type Access struct {
	term uint64
	// proxies is the last list that was not empty.
	proxies []uint64
	closed  bool
	// awaited is set while no proxy has run since awaitedSince, and none is known to have run before.
	awaited      bool
	awaitedSince time.Duration
}

// Observe records the surroundings at now, and reports whether an outage has ended since the last call. waited is
// the time that the first proxy took to start, during which Closed was false. Observe keeps the list of proxies,
// which the caller must not modify afterwards.
func (a *Access) Observe(now time.Duration, s Surroundings) (interrupted bool, waited time.Duration) {
	if s.Term != 0 {
		interrupted = a.term != 0 && a.term != s.Term
		a.term = s.Term
	}
	wasClosed, hadProxies := a.closed, len(a.proxies) > 0
	none := len(s.Proxies) == 0 && !s.Partial
	a.closed = none && hadProxies
	if none && !hadProxies && !a.awaited {
		a.awaited, a.awaitedSince = true, now
	}
	if len(s.Proxies) == 0 {
		return interrupted, 0
	}
	// A restart can be over before the next call.
	survived := slices.ContainsFunc(a.proxies, func(run uint64) bool { return slices.Contains(s.Proxies, run) })
	a.proxies = s.Proxies
	if a.awaited {
		a.awaited = false
		return true, now - a.awaitedSince
	}
	return interrupted || wasClosed || hadProxies && !survived, 0
}

// Closed reports whether proxies have run and all are gone, so that no client can renew a lease.
func (a *Access) Closed() bool { return a.closed }
