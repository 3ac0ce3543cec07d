package hub

import (
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

// payload holds a group's matches in one interval. The group's deliveries share it.
type payload struct {
	revisions []*feedv1.Revision
	// missing is the number of previous values still being fetched.
	missing int
	bytes   int
	// waiting lists the deliveries that wait for those values.
	waiting []*delivery
	// fromWindow and fromNodes are the bytes of previous values from each source. answers is the
	// number of values from nodes.
	fromWindow, fromNodes, answers int
	// tooLarge is set once a previous value has been omitted because of its size.
	tooLarge bool
}

// valueBytes returns the mean size of the values fetched from nodes.
func (p *payload) valueBytes() int { return p.fromNodes / max(p.answers, 1) }

const eventBytes = 32 // approximate size of an event without its keys and values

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

// end returns the revision after the payload's last one.
func (p *payload) end() int64 { return p.revisions[len(p.revisions)-1].GetRevision() + 1 }

type keyAt struct {
	key      string
	revision int64
}

// waiter is an event that waits for its previous value. The event is a copy owned by the payload.
type waiter struct {
	payload *payload
	event   *feedv1.Event
}

// previousValues estimates the size of previous values, fills them in from the window and schedules
// lookups for the others. The first four fields are shared with the Core.
type previousValues struct {
	limits  *Limits
	window  *window.Window
	streams map[uint64]*stream
	effects *[]Effect

	waiters  map[keyAt][]waiter
	toLookUp []keyAt
}

// payload builds g's payload from its matching revisions. If g wants previous values, each event
// that lacks one is copied and either filled from the window or scheduled for a lookup. Nothing is
// copied if a lookup is needed and every stream already holds too much to accept the delivery,
// because a great many groups may match the same large deletion.
func (v *previousValues) payload(g *match.Group, revisions []*feedv1.Revision, holds func(*stream) int) *payload {
	p := &payload{revisions: revisions}
	if !g.Spec().PreviousKV {
		return p
	}
	copied := false
	for i, r := range revisions {
		if !slices.ContainsFunc(r.GetEvents(), lacksPrevious) {
			continue
		}
		if v.tooMany(g, r) {
			*v.effects = append(*v.effects, TooLarge{r.GetRevision()})
			continue
		}
		if !copied {
			if !v.hasCapacity(g, holds) && slices.ContainsFunc(revisions[i:], v.needsLookUp) {
				p.missing = 1 // makes the caller reject the delivery; no lookup is scheduled
				return p
			}
			p.revisions, copied = slices.Clone(revisions), true
		}
		p.revisions[i] = v.fill(p, r)
	}
	if len(v.toLookUp) >= v.limits.LookUpKeys {
		v.flushLookUps() // keep small lookups of other groups out of this large one
	}
	return p
}

// tooMany reports whether the lookups for a revision would alone exceed the limit of one of g's streams. The
// revision is then sent without its previous values, and the proxy ends the watches.
func (v *previousValues) tooMany(g *match.Group, r *feedv1.Revision) (exceeds bool) {
	const lookUpBytes = 512 // the copy of an event, its waiter and its request
	if len(r.GetEvents()) <= v.limits.LookUpKeys {
		return false
	}
	g.Streams(func(id uint64, _ []uint64) {
		if st := v.streams[id]; st != nil && st.revisionBytesMax > 0 {
			exceeds = exceeds || lookUpBytes*len(r.GetEvents()) > st.revisionBytesMax
		}
	})
	return exceeds
}

func lacksPrevious(e *feedv1.Event) bool {
	return e.GetPreviousModRevision() > 0 && len(e.GetPreviousKv()) == 0
}

// hasCapacity reports whether any of g's streams is below its limit for deliveries that wait for previous
// values. holds returns a stream's current size of those, in bytes.
func (v *previousValues) hasCapacity(g *match.Group, holds func(*stream) int) bool {
	hasCapacity := false
	g.Streams(func(id uint64, _ []uint64) {
		st := v.streams[id]
		hasCapacity = hasCapacity || st != nil && holds(st) < v.limits.HeldBytes
	})
	return hasCapacity
}

// needsLookUp reports whether r needs a previous value that must be fetched from a node.
func (v *previousValues) needsLookUp(r *feedv1.Revision) bool {
	return slices.ContainsFunc(r.GetEvents(), func(e *feedv1.Event) bool {
		if !lacksPrevious(e) {
			return false
		}
		_, ok := v.window.ValueAt(string(e.GetKey()), e.GetPreviousModRevision())
		return !ok
	})
}

// fill returns a copy of r with previous values from the window, and schedules lookups for the
// others.
func (v *previousValues) fill(p *payload, r *feedv1.Revision) *feedv1.Revision {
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
		if value, ok := v.window.ValueAt(at.key, at.revision); ok {
			own.PreviousKv = value
			p.fromWindow += len(value)
			continue
		}
		waiting, asked := v.waiters[at]
		if !asked {
			v.toLookUp = append(v.toLookUp, at)
		}
		v.waiters[at] = append(waiting, waiter{p, own})
		p.missing++
	}
	return filled
}

// flushLookUps batches the scheduled lookups into LookUp effects.
func (v *previousValues) flushLookUps() {
	var lookup LookUp
	bytes := 0
	for i, at := range v.toLookUp {
		lookup.Keys = append(lookup.Keys, &consensusv1.KeyAt{Key: []byte(at.key), ModRevision: at.revision})
		bytes += len(at.key)
		if next := i + 1; next == len(v.toLookUp) || len(lookup.Keys) == v.limits.LookUpKeys || bytes+len(v.toLookUp[next].key) > v.limits.RequestBytes {
			*v.effects = append(*v.effects, lookup)
			lookup, bytes = LookUp{}, 0
		}
	}
	v.toLookUp = nil // release the array, which a large deletion can make huge
}

// wanted reports whether any registration still needs the value. Once false, it stays false.
func (w waiter) wanted() bool {
	return slices.ContainsFunc(w.payload.waiting, func(d *delivery) bool {
		for len(d.ids) > 0 && !d.stream.has(d.ids[0]) {
			d.ids = d.ids[1:] // avoid rescanning removed registrations for every key
		}
		return len(d.ids) > 0
	})
}

// Wanted returns the unanswered keys of a LookUp that a registration still needs. It treats the
// other keys as answered.
func (c *Core) Wanted(keys []*consensusv1.KeyAt) []*consensusv1.KeyAt {
	var wanted, others []*consensusv1.KeyAt
	for _, k := range keys {
		if slices.ContainsFunc(c.previous.waiters[keyAt{string(k.GetKey()), k.GetModRevision()}], waiter.wanted) {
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

// give sets the previous value of w's event. It drops deliveries that exceed their stream's limit,
// and resumes catch-up deliveries if this was their last missing value.
func (c *Core) give(w waiter, kv []byte) {
	p := w.payload
	if len(p.waiting) == 0 {
		return
	}
	bytesMax := c.limits.DeliveryBytes
	for _, d := range p.waiting {
		bytesMax = d.bytesMax(bytesMax)
	}
	if p.size()+len(kv) <= bytesMax {
		w.event.PreviousKv = kv
		p.bytes += len(kv)
	} else if !p.tooLarge {
		p.tooLarge = true
		c.effects = append(c.effects, TooLarge{p.end() - 1})
	}
	p.missing--
	p.answers++
	p.fromNodes += len(kv)
	for _, d := range p.waiting {
		if !d.grow(c.limits.excessMax()) {
			c.drop(d)
		} else if p.missing == 0 && !d.live {
			c.resume(d)
		}
	}
	if p.waiting = slices.DeleteFunc(p.waiting, func(d *delivery) bool { return d.dropped }); len(p.waiting) == 0 {
		p.revisions = nil // keep the remaining waiters from retaining the fetched values
	}
}

// Values processes results for keys of a LookUp: one encoded key-value per key, empty if it was
// compacted. A value that would make a delivery too large for a message or for memory is omitted as if
// compacted, because sending it would repeatedly break the stream for all of its watchers.
func (c *Core) Values(keys []*consensusv1.KeyAt, kvs [][]byte) {
	for i, k := range keys {
		at := keyAt{string(k.GetKey()), k.GetModRevision()}
		var kv []byte
		if i < len(kvs) {
			kv = kvs[i]
		}
		for _, w := range c.previous.waiters[at] {
			c.give(w, kv)
		}
		delete(c.previous.waiters, at)
	}
	if len(c.previous.waiters) == 0 {
		c.previous.waiters = map[keyAt][]waiter{} // maps do not shrink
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
