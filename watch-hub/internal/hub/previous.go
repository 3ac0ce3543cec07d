package hub

import (
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
)

// payload is what a group wants of an interval; it is shared by the group's deliveries.
type payload struct {
	revisions []*feedv1.Revision
	// missing counts the previous values that are being looked up.
	missing int
	bytes   int
	// waiting are the deliveries that wait for them.
	waiting []*delivery
	// fromWindow and fromNodes are the bytes of previous values that came from there, answers the number of the latter.
	fromWindow, fromNodes, answers int
}

// valueBytes is the mean size of the values that were looked up.
func (p *payload) valueBytes() int { return p.fromNodes / max(p.answers, 1) }

const eventBytes = 32 // of an event beside its keys and values, about

func (p *payload) size() int {
	if p.bytes == 0 {
		for _, r := range p.revisions {
			for _, e := range r.GetEvents() {
				p.bytes += eventBytes + len(e.GetKey()) + len(e.GetKv()) + len(e.GetPreviousKv())
			}
		}
	}
	return p.bytes
}

// end is the revision behind the last one.
func (p *payload) end() int64 { return p.revisions[len(p.revisions)-1].GetRevision() + 1 }

type keyAt struct {
	key      string
	revision int64
}

// waiter is an event that waits for its previous value. The event is the payload's own.
type waiter struct {
	payload *payload
	event   *feedv1.Event
}

// payload makes what a group gets of the revisions that it wants. Where the group wants previous values and an event does not
// carry its own, the event is copied and filled from the window, or marked as missing and looked up. What every stream would refuse, as it
// holds too much already, is not copied: very many groups may want the same large deletion.
func (c *Core) payload(g *match.Group, revisions []*feedv1.Revision, holds func(*stream) int) *payload {
	p := &payload{revisions: revisions}
	if !g.Spec().PreviousKV {
		return p
	}
	copied := false
	for i, r := range revisions {
		if !slices.ContainsFunc(r.GetEvents(), lacksPrevious) {
			continue
		}
		if !copied {
			if !c.room(g, holds) && slices.ContainsFunc(revisions[i:], c.mustLook) {
				p.missing = 1 // and stays so
				return p
			}
			p.revisions, copied = slices.Clone(revisions), true
		}
		p.revisions[i] = c.fill(p, r)
	}
	if len(c.toLook) >= c.limits.LookUpKeys {
		c.flushLookUps() // what others want of a few keys is not asked for with all these
	}
	return p
}

func lacksPrevious(e *feedv1.Event) bool {
	return e.GetPreviousModRevision() > 0 && len(e.GetPreviousKv()) == 0
}

// room tells whether any stream of a group may hold more.
func (c *Core) room(g *match.Group, holds func(*stream) int) bool {
	room := false
	g.Streams(func(id uint64, _ []uint64) {
		st := c.streams[id]
		room = room || st != nil && holds(st) < c.limits.HeldBytes
	})
	return room
}

// mustLook tells whether a previous value of a revision has to be looked up.
func (c *Core) mustLook(r *feedv1.Revision) bool {
	return slices.ContainsFunc(r.GetEvents(), func(e *feedv1.Event) bool {
		if !lacksPrevious(e) {
			return false
		}
		_, ok := c.window.ValueAt(string(e.GetKey()), e.GetPreviousModRevision())
		return !ok
	})
}

// fill copies a revision and finds the previous values of its events.
func (c *Core) fill(p *payload, r *feedv1.Revision) *feedv1.Revision {
	filled := &feedv1.Revision{
		Revision: r.GetRevision(), Events: make([]*feedv1.Event, len(r.GetEvents())),
		SpanContext: r.GetSpanContext(), AppliedUnixNs: r.GetAppliedUnixNs(),
	}
	for i, e := range r.GetEvents() {
		filled.Events[i] = e
		if !lacksPrevious(e) {
			continue
		}
		own := &feedv1.Event{Key: e.GetKey(), Deleted: e.GetDeleted(), Kv: e.GetKv(), PreviousModRevision: e.GetPreviousModRevision()}
		filled.Events[i] = own
		at := keyAt{string(e.GetKey()), e.GetPreviousModRevision()}
		if value, ok := c.window.ValueAt(at.key, at.revision); ok {
			own.PreviousKv = value
			p.fromWindow += len(value)
			continue
		}
		waiting, asked := c.waiters[at]
		if !asked {
			c.toLook = append(c.toLook, at)
		}
		c.waiters[at] = append(waiting, waiter{p, own})
		p.missing++
	}
	return filled
}

// flushLookUps turns what is to be looked up into effects.
func (c *Core) flushLookUps() {
	var look LookUp
	bytes := 0
	for i, at := range c.toLook {
		look.Keys = append(look.Keys, &consensusv1.KeyAt{Key: []byte(at.key), ModRevision: at.revision})
		bytes += len(at.key)
		if next := i + 1; next == len(c.toLook) || len(look.Keys) == c.limits.LookUpKeys || bytes+len(c.toLook[next].key) > c.limits.RequestBytes {
			c.effects = append(c.effects, look)
			look, bytes = LookUp{}, 0
		}
	}
	c.toLook = nil // a large deletion makes it long
}

// wanted tells whether any registration would get the value. Once that is not so it stays so.
func (w waiter) wanted() bool {
	return slices.ContainsFunc(w.payload.waiting, func(d *delivery) bool {
		for len(d.ids) > 0 && !d.stream.has(d.ids[0]) {
			d.ids = d.ids[1:] // or each key would go through all that are gone
		}
		return len(d.ids) > 0
	})
}

// Wanted leaves of the unanswered keys of a LookUp those that somebody still waits for. The others count as answered.
func (c *Core) Wanted(keys []*consensusv1.KeyAt) []*consensusv1.KeyAt {
	var wanted, others []*consensusv1.KeyAt
	for _, k := range keys {
		if slices.ContainsFunc(c.waiters[keyAt{string(k.GetKey()), k.GetModRevision()}], waiter.wanted) {
			wanted = append(wanted, k)
		} else {
			others = append(others, k)
		}
	}
	if len(others) > 0 {
		c.Values(others, nil)
	}
	return wanted
}

// give hands an event its previous value. Deliveries that have no room for it are dropped, those of passes go on if it was the last.
func (c *Core) give(w waiter, kv []byte) {
	p := w.payload
	if len(p.waiting) == 0 {
		return
	}
	if p.size()+len(kv) <= c.limits.DeliveryBytes {
		w.event.PreviousKv = kv
		p.bytes += len(kv)
	}
	p.missing--
	p.answers++
	p.fromNodes += len(kv)
	for _, d := range p.waiting {
		if !c.grow(d) {
			c.drop(d)
		} else if p.missing == 0 && !d.live {
			c.resume(d)
		}
	}
	if p.waiting = slices.DeleteFunc(p.waiting, func(d *delivery) bool { return d.dropped }); len(p.waiting) == 0 {
		p.revisions = nil // or its other waiters would keep the values that have come
	}
}

// Values takes in an answer for keys of a LookUp: one encoded key-value for each, empty if it is compacted. Values that do not fit into a delivery
// are left out as if they were: no message could carry it, and its stream would end for all who watch, again and again.
func (c *Core) Values(keys []*consensusv1.KeyAt, kvs [][]byte) {
	for i, k := range keys {
		at := keyAt{string(k.GetKey()), k.GetModRevision()}
		var kv []byte
		if i < len(kvs) {
			kv = kvs[i]
		}
		for _, w := range c.waiters[at] {
			c.give(w, kv)
		}
		delete(c.waiters, at)
	}
	if len(c.waiters) == 0 {
		c.waiters = map[keyAt][]waiter{} // a map keeps the size that it once had
	}
	for _, st := range c.streams {
		c.release(st)
		if len(st.held) > 0 {
			st.queue.Working()
		}
		if len(st.parked) > 0 && st.pastBytes <= c.limits.HeldBytes/4 && !st.queue.Lagging() {
			c.Relieved(st.id)
		}
	}
}
