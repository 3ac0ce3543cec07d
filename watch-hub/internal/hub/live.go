package hub

import (
	"slices"
	"sort"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// delivery holds one interval's changes for the registrations of one group on one stream.
type delivery struct {
	stream   *stream
	spec     match.Spec
	from, to int64
	ids      []uint64
	payload  *payload
	// held is the size charged when the delivery was held back, and excess its growth since then.
	held, excess int
	// live is true if the delivery is not part of a scan. dropped is true if it grew too large.
	live, dropped bool
	// catchUpScan is the history scan blocked on this delivery, if any.
	catchUpScan *catchUpScan
}

func (d *delivery) message() *watchv1.Delivery {
	return &watchv1.Delivery{From: d.from, To: d.to, Registrations: d.ids, Revisions: d.payload.revisions}
}

const (
	deliveryBytes     = 64 // approximate size of a delivery without its changes
	registrationBytes = 10 // maximum encoded size of an ID
)

func (d *delivery) size() int { return deliveryBytes + registrationBytes*len(d.ids) + d.payload.size() }

// heldInterval holds the deliveries of one interval that wait for previous values, and the
// watermark to send after them.
type heldInterval struct {
	deliveries []*delivery
	watermark  int64
}

// accept adds the next interval of the feed to the window and matches it against the live registrations. It
// splits the interval where a registration with a future start revision begins, so that the registration
// becomes live between two revisions and receives no earlier changes.
func (c *Core) accept(i window.Interval) {
	c.window.Append(i)
	revisions := i.Revisions
	for r := c.futures.first(); r != nil && r.covered < i.To; r = c.futures.first() {
		cut := sort.Search(len(revisions), func(n int) bool { return revisions[n].GetRevision() > r.covered })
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

// dispatch delivers revisions to the live registrations and advances the live position.
func (c *Core) dispatch(to int64, revisions []*feedv1.Revision) {
	from, count := c.position, 0
	c.live.Match(revisions, func(g *match.Group, wanted []*feedv1.Revision) {
		payload := c.previous.payload(g, wanted, func(st *stream) int { return st.heldBytes })
		c.matchedBytes += payload.size()
		g.Streams(func(id uint64, ids []uint64) {
			st := c.streams[id]
			if st == nil { // the stream was closed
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
	clear(c.overflowed) // do not retain the queues of closed streams
	c.overflowed = c.overflowed[:0]
	c.position = to
	for _, st := range c.streams {
		st.endInterval(to)
	}
	c.dispatched = append(c.dispatched, Dispatched{To: to, Revisions: revisions, Deliveries: count})
}

// deliverLive queues d on its stream, or holds it back while it or an earlier delivery of the same
// group waits for previous values. It records a rejected delivery in c.overflowed.
func (c *Core) deliverLive(d *delivery) {
	st := d.stream
	switch {
	case d.payload.fromWindow > c.limits.excessMax() && len(d.payload.revisions) > 1: // catch-up will resend it in smaller steps
		c.overflowed = append(c.overflowed, refusal{st, d.ids, 0})
	case d.payload.size() > d.bytesMax(c.limits.DeliveryBytes):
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

// endInterval ends an interval on a stream, once every delivery up to position is queued or held. It
// queues the watermark, or defers it until the held deliveries are released.
func (st *stream) endInterval(position int64) {
	switch {
	case len(st.current) > 0:
		st.held = append(st.held, heldInterval{deliveries: st.current, watermark: position})
		st.current = nil
		if len(st.held) == 1 { // only for the first: after that, only arriving previous values count as progress
			st.queue.Working()
		}
	case len(st.held) > 0:
		st.held[len(st.held)-1].watermark = position
	default:
		st.queue.SetWatermark(position)
	}
}

// release queues, in order, the held-back deliveries of each interval whose previous values have all arrived.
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
		st.queue.SetWatermark(front.watermark)
	}
}

// present returns the ids that are still registered. A registration that ended while a delivery was
// held must not receive it, because it may have missed the previous one.
func (st *stream) present(ids []uint64) []uint64 {
	return without(ids, func(id uint64) bool { return !st.has(id) })
}

// without returns the ids for which gone is false. It does not modify ids, which deliveries share.
func without(ids []uint64, gone func(id uint64) bool) []uint64 {
	if !slices.ContainsFunc(ids, gone) {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), gone)
}

// giveUp ends the registrations whose delivery was rejected. After an overflow, the proxy registers them
// again from the last revision that it received. If the delivery was too large for any message, the watches
// end as compacted, because sending it would repeatedly break the stream for all of its watchers.
func (c *Core) giveUp(refused refusal) {
	if refused.compact > 0 {
		c.effects = append(c.effects, TooLarge{refused.compact - 1})
	}
	for _, id := range refused.ids {
		switch {
		case refused.compact > 0:
			c.endCompacted(refused.stream, id, refused.compact)
		case c.remove(refused.stream, id):
			refused.stream.queue.End(&watchv1.Ended{Id: id, Reason: ReasonOverflow})
		}
	}
}
