package fanout

import (
	"time"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// clockWindow to twice as long is how far back a hubClock looks, so that it follows a clock that drifts.
const clockWindow = 30 * time.Second

// hubClock translates readings of a hub's monotonic clock. It assumes that the fastest recent response took no time.
type hubClock struct {
	// current and previous are the least differences between the two clocks in two windows.
	current, previous stage.Time
	windowBegan       stage.Time
}

// observe takes the reading at which the hub sent a response that has arrived now.
func (c *hubClock) observe(reading int64, now stage.Time) {
	difference := now - stage.Time(reading)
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

// slowTransit is the delay of a response from which its link counts as congested.
const slowTransit = 10 * time.Millisecond

// congestion is the last interval in which a hub's responses were slow to arrive, because of the network or the
// proxy. The hub holds back further responses meanwhile, through no fault of its own.
type congestion struct{ from, to stage.Time }

// observe takes the times at which a response was sent and has arrived.
func (c *congestion) observe(sent, arrived stage.Time) {
	transit := arrived.Sub(sent)
	if transit < slowTransit {
		return
	}
	if c.to == 0 || sent.Sub(c.to) > transit {
		c.from = sent
	}
	c.to = arrived
}

// observeTimes takes the times of a response that has just arrived, which may be nil.
func (l *link) observeTimes(times *watchv1.HubTimes) {
	if times == nil {
		return
	}
	now := stage.Now()
	l.clock.observe(times.GetSentNs(), now)
	l.congestion.observe(l.clock.local(times.GetSentNs()), now)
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
	congestion                       congestion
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
	a.congestion = l.congestion
	if times.GetStalledToNs() != 0 {
		a.stalledFrom = l.clock.local(times.GetStalledFromNs())
		a.stalledTo = l.clock.local(times.GetStalledToNs())
	}
	return a
}

func (a *arrival) hubStage(outcome string) stage.Stage {
	return stage.Stage{Name: stage.Hub, Service: stage.HubService, Instance: a.hub.Name, Outcome: outcome}
}

// addWayToHub extends whole until the hub has received the revision.
func (a *arrival) addWayToHub(whole *stage.Stage, table *routing.Table) {
	feed := stage.Stage{Name: stage.Bus, Service: stage.HubService, Instance: a.hub.Name}
	if member := table.Node(a.hub.Address).ID; member != 0 { // a standalone member feeds its own hub
		feed = stage.Stage{Name: stage.ApplyWait, Service: stage.NodeService, Member: member}
	}
	whole.Extend(feed, min(a.stalledFrom, a.received))
	whole.Extend(a.hubStage("stalled"), min(a.stalledTo, a.received))
	whole.Extend(feed, a.received)
}

// addWayFromHub extends whole until the arrival.
func (a *arrival) addWayFromHub(whole *stage.Stage) {
	hub := a.hubStage("")
	if a.received == 0 {
		hub.Outcome = "not reported"
	}
	transit := stage.Stage{Name: stage.Transit, Instance: a.hub.Name}
	whole.Extend(hub, a.congestion.from)
	whole.Extend(transit, a.congestion.to)
	whole.Extend(hub, a.sent)
	whole.Extend(transit, a.arrived)
}
