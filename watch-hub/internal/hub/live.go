package hub

import (
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// delivery is one interval's changes for registrations of one group on one stream.
type delivery struct {
	stream   *stream
	spec     match.Spec
	from, to int64
	ids      []uint64
	payload  *payload
	// held is what it counted when it was held, excess what it has grown beyond that.
	held, excess int
	// live: it is of no pass. dropped: it grew too much.
	live, dropped bool
	// pass is the history pass that waits until it is delivered.
	pass *pass
}

func (d *delivery) message() *watchv1.Delivery {
	return &watchv1.Delivery{From: d.from, To: d.to, Registrations: d.ids, Revisions: d.payload.revisions}
}

const (
	deliveryBytes     = 64 // of a delivery beside its changes, about
	registrationBytes = 10 // an id at its longest
)

func (d *delivery) size() int { return deliveryBytes + registrationBytes*len(d.ids) + d.payload.size() }

// heldInterval is what of one interval waits for previous values, and the mark that must not pass it.
type heldInterval struct {
	deliveries []*delivery
	mark       int64
}

// accept matches an accepted interval for the live registrations. It is cut where futures begin, so that those join between
// two revisions and get nothing from before.
func (c *Core) accept(i window.Interval) {
	c.window.Append(i)
	revisions := i.Revisions
	for {
		r := c.futures.first()
		if r == nil || r.covered >= i.To {
			break
		}
		cut := 0
		for cut < len(revisions) && revisions[cut].GetRevision() <= r.covered {
			cut++
		}
		c.dispatch(r.covered, revisions[:cut])
		revisions = revisions[cut:]
		c.joinFutures()
	}
	c.dispatch(i.To, revisions)
	c.joinFutures()
}

func (c *Core) joinFutures() {
	for r := c.futures.first(); r != nil && r.covered <= c.position; r = c.futures.first() {
		c.futures.remove(r)
		c.join(r)
	}
}

// dispatch moves the live position.
func (c *Core) dispatch(to int64, revisions []*feedv1.Revision) {
	from, count := c.position, 0
	c.live.Match(revisions, func(g *match.Group, wanted []*feedv1.Revision) {
		payload := c.payload(g, wanted, func(st *stream) int { return st.heldBytes })
		g.Streams(func(id uint64, ids []uint64) {
			st := c.streams[id]
			if st == nil { // it was closed
				return
			}
			count++
			c.deliverLive(&delivery{
				stream: st, spec: g.Spec(), from: from, to: to, ids: ids, payload: payload, live: true,
			})
		})
	})
	for _, refused := range c.overflowed {
		c.giveUp(refused)
	}
	clear(c.overflowed) // or it would keep the queue of a stream that is closed
	c.overflowed = c.overflowed[:0]
	c.position = to
	for _, st := range c.streams {
		c.mark(st, to)
	}
	c.dispatched = append(c.dispatched, Dispatched{From: from, To: to, Revisions: revisions, Deliveries: count})
}

// deliverLive puts a delivery into its stream's queue, or holds it back while it, or an earlier one of the same group,
// waits for previous values.
func (c *Core) deliverLive(d *delivery) {
	st := d.stream
	switch {
	case d.payload.fromWindow > c.excessMax() && len(d.payload.revisions) > 1: // the sweep will cut it
		c.overflowed = append(c.overflowed, refusal{st, d.ids, 0})
	case d.payload.size() > c.limits.DeliveryBytes:
		c.overflowed = append(c.overflowed, refusal{st, d.ids, d.payload.end()})
	case d.payload.missing == 0 && st.heldGroups[d.spec] == 0:
		if !st.queue.Deliver(d.message(), true, d.size()) {
			c.overflowed = append(c.overflowed, refusal{st, d.ids, 0})
		}
	case st.heldBytes >= c.limits.HeldBytes:
		c.overflowed = append(c.overflowed, refusal{st, d.ids, 0})
	default:
		st.current = append(st.current, d)
		st.heldGroups[d.spec]++
		d.held = d.size()
		st.heldBytes += d.held
		if d.payload.missing > 0 {
			d.payload.waiting = append(d.payload.waiting, d)
		}
	}
}

// mark ends an interval for a stream: everything up to the position has been put in, or is held.
func (c *Core) mark(st *stream, position int64) {
	switch {
	case len(st.current) > 0:
		st.held = append(st.held, heldInterval{deliveries: st.current, mark: position})
		st.current = nil
		if len(st.held) == 1 { // it goes on as values come, not as changes do
			st.queue.Working()
		}
	case len(st.held) > 0:
		st.held[len(st.held)-1].mark = position
	default:
		st.queue.Mark(position)
	}
}

// release puts in what was held and is complete now, in order.
func (c *Core) release(st *stream) {
	for len(st.held) > 0 {
		for _, d := range st.held[0].deliveries {
			if d.payload.missing > 0 {
				return
			}
		}
		front := st.held[0]
		st.held[0] = heldInterval{}
		st.held = st.held[1:]
		for _, d := range front.deliveries {
			st.heldBytes -= d.held
			d.uncount()
			if st.heldGroups[d.spec]--; st.heldGroups[d.spec] == 0 {
				delete(st.heldGroups, d.spec)
			}
			if d.ids = st.present(d.ids); len(d.ids) > 0 && !st.queue.Deliver(d.message(), true, d.size()) {
				c.giveUp(refusal{st, d.ids, 0})
			}
		}
		st.queue.Mark(front.mark)
	}
}

// present leaves of the ids those that are still registered: what was given up while a delivery was held must not get it, as it
// may have missed the one before.
func (st *stream) present(ids []uint64) []uint64 {
	gone := func(id uint64) bool { return !st.has(id) }
	if !slices.ContainsFunc(ids, gone) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), gone)
}

// giveUp ends registrations whose changes were not taken. Where there was no room for them, the proxy registers anew from where it stands. Where no
// message could carry them, the client's watch ends as if they were compacted: their stream would end for all who watch, again and again.
func (c *Core) giveUp(refused refusal) {
	for _, id := range refused.ids {
		switch {
		case refused.compact > 0:
			c.endCompacted(refused.stream, id, refused.compact)
		case c.remove(refused.stream, id):
			refused.stream.queue.End(&watchv1.Ended{Id: id, Reason: ReasonOverflow})
		}
	}
}
