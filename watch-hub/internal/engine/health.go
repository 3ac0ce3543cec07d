package engine

import (
	"slices"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
)

// lagMax is how long a known revision may remain unmatched, or unconfirmed by any node, before the hub reports
// itself unhealthy. The hub must detect this itself: a proxy that keeps receiving old changes cannot determine
// whether it or the hub is slow.
const lagMax = timing.T * 5 / 2

// judge updates the hub's metrics and its health, which proxies use to choose a hub.
func (e *Engine) judge(now time.Time) {
	stats, limit := e.core.Stats(), e.config.Topology.Timing().Of(lagMax)
	lag, cutOff := e.lag.at(now, stats.Position, stats.Head), now.Sub(e.feeder.Reached()) >= limit
	e.config.Metrics.observe(stats, lag)
	e.windowBytes.Store(int64(stats.WindowBytes))
	e.queuedBytes.Store(int64(stats.QueuedBytes))
	e.behind.Store(uint64(max(stats.Head-stats.Position, 0)))
	switch unhealthy := cutOff || lag >= limit; {
	case e.unhealthy.Swap(unhealthy) == unhealthy:
	case unhealthy:
		e.config.Log.Warn("hub is unhealthy; asking proxies to prefer other hubs", "lag", lag, "reaches_a_current_node", !cutOff)
	default:
		e.config.Log.Info("hub is healthy again")
	}
	for _, s := range e.streams {
		// A proxy may know of revisions that the hub's nodes lack. They count for its stream only, so that a
		// proxy from before a restore cannot make the hub unhealthy for the others.
		unfit := s.lag.at(now, stats.Position, s.queue.Wanted()) >= limit || e.unhealthy.Load()
		if s.unfit.Swap(unfit) != unfit {
			_ = s.sendQueue.Put(sendToken{}) // fails only if the queue is closed or a token is already queued
		}
	}
}

// Lag returns how many known revisions the hub has not matched yet, and whether it asks proxies to
// prefer other hubs.
func (e *Engine) Lag() (revisions uint64, unhealthy bool) { return e.behind.Load(), e.unhealthy.Load() }

// BusLink describes the hub's connection to NATS; see feed.Follower.BusLink.
func (e *Engine) BusLink() *consensusv1.BusLink {
	select {
	case <-e.started:
		return e.feeder.BusLink()
	default:
		return bus.Link(e.config.Bus)
	}
}

// lag records when each revision that the hub has not matched yet became known, oldest first.
type lag struct{ heads []knownHead }

type knownHead struct {
	revision int64
	since    time.Time
}

// headsMax limits the entries in lag.heads. As a result, a lag of more than several minutes is underreported
// while it shrinks.
const headsMax = 4096

// at returns how long the oldest unmatched revision has been known, or 0 if there is none.
func (l *lag) at(now time.Time, position, head int64) time.Duration {
	l.heads = slices.DeleteFunc(l.heads, func(h knownHead) bool { return h.revision <= position })
	if head <= position {
		return 0
	}
	if n := len(l.heads); n == 0 || n < headsMax && l.heads[n-1].revision < head {
		l.heads = append(l.heads, knownHead{head, now})
	}
	return now.Sub(l.heads[0].since)
}
