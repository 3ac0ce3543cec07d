package fanout

import (
	"time"

	"github.com/holdfastdb/holdfast/internal/stage"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

// clockWindow to twice as long is how far back a hubClock looks, so that it follows a clock that drifts.
const clockWindow = 30 * time.Second

// hubClock translates readings of a hub's monotonic clock. It assumes that the fastest recent response took no time.
type hubClock struct {
	// current and previous are the least differences between the two clocks in two windows.
	current, previous stage.Time
	windowBegan       stage.Time
}

// observe takes the times of a response that has just arrived, which may be nil.
func (c *hubClock) observe(times *watchv1.HubTimes) {
	if times == nil {
		return
	}
	now := stage.Now()
	difference := now - stage.Time(times.GetSentNs())
	switch {
	case c.windowBegan == 0:
		*c = hubClock{current: difference, previous: difference, windowBegan: now}
	case now.Sub(c.windowBegan) > clockWindow:
		*c = hubClock{current: difference, previous: c.current, windowBegan: now}
	default:
		c.current = min(c.current, difference)
	}
}

func (c *hubClock) local(reading int64) stage.Time {
	return stage.Time(reading) + min(c.current, c.previous)
}

// arrival says how the first revision of a delivery came to the proxy. It is immutable.
type arrival struct {
	hub      routing.Hub
	revision int64
	// written is the earliest time at which the revision is known to have existed.
	written stage.Time
	// These are 0 if the hub does not report them; see watchv1.HubTimes.
	stalledFrom, stalledTo, received stage.Time
	sent, arrived                    stage.Time
}

// arrivalOf returns the arrival of the i-th delivery of a response, or nil if tracing is off.
func (l *link) arrivalOf(r *watchv1.HubResponse, i int) *arrival {
	written := l.hubs.config.Written
	revisions := r.GetDeliveries()[i].GetRevisions()
	if written == nil || len(revisions) == 0 {
		return nil
	}
	now := stage.Now()
	a := &arrival{hub: l.hub, revision: revisions[0].GetRevision(), sent: now, arrived: now}
	a.written = written.When(a.revision, now)
	times := r.GetTimes()
	if i >= min(len(times.GetAppliedNs()), len(times.GetReceivedNs())) {
		return a
	}
	a.written = min(a.written, l.clock.local(times.GetAppliedNs()[i]))
	a.received = l.clock.local(times.GetReceivedNs()[i])
	a.sent = l.clock.local(times.GetSentNs())
	if times.GetStalledToNs() != 0 {
		a.stalledFrom = l.clock.local(times.GetStalledFromNs())
		a.stalledTo = l.clock.local(times.GetStalledToNs())
	}
	return a
}

// addStages extends whole until the arrival.
func (a *arrival) addStages(whole *stage.Stage, table *routing.Table) {
	feed := stage.Stage{Name: stage.Bus, Service: stage.HubService, Instance: a.hub.Name}
	if member := table.Node(a.hub.Address).ID; member != 0 { // a standalone member feeds its own hub
		feed = stage.Stage{Name: stage.ApplyWait, Service: stage.NodeService, Member: member}
	}
	hub := stage.Stage{Name: stage.Hub, Service: stage.HubService, Instance: a.hub.Name}
	if a.received == 0 {
		hub.Outcome = "not reported"
	}
	stalled := hub
	stalled.Outcome = "stalled"
	whole.Extend(feed, min(a.stalledFrom, a.received))
	whole.Extend(stalled, min(a.stalledTo, a.received))
	whole.Extend(feed, a.received)
	whole.Extend(hub, a.sent)
	whole.Extend(stage.Stage{Name: stage.Transit, Instance: a.hub.Name}, a.arrived)
}
