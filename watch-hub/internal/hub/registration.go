package hub

import (
	"container/heap"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
)

// place is where a registration is; see the package comment.
type place uint8

const (
	placeNone place = iota
	placeUnplaced
	placeFuture
	placeReady
	placeLate
	placeNear
	placeFar
	placeAwaiting
	placeAgain
	placePassing
	placeHeld
	placeParked
)

// registration is one client watch that has not joined yet.
type registration struct {
	id     uint64
	spec   match.Spec
	stream *stream
	// covered is up to where the proxy was told, or told us, everything; while passing, the pass's position counts if it
	// is higher.
	covered int64
	// first is the covered position that it began with: the proxy's own is never lower.
	first int64
	place place
	pass  *pass
	// at is the position in the line of its place, turn the line's when it came.
	at   int
	turn uint64
	// valueBytes is how large it expects a previous value to be that is looked up.
	valueBytes int
}

func newRegistration(st *stream, r *watchv1.Registration) *registration {
	covered := max(0, r.GetNextRevision()-1)
	made := &registration{id: r.GetId(), spec: match.SpecOf(r), stream: st, covered: covered, first: covered}
	if made.spec.Range == st.large {
		made.valueBytes = st.largeBytes
	}
	return made
}

// line is registrations that wait, by covered position.
type line struct {
	heap registrations
	// turn goes before the position: those that come after it was raised wait behind the others.
	turn uint64
}

func (l *line) len() int { return len(l.heap) }

func (l *line) first() *registration {
	if len(l.heap) == 0 {
		return nil
	}
	return l.heap[0]
}

func (l *line) add(r *registration) {
	r.turn = l.turn
	heap.Push(&l.heap, r)
}

func (l *line) remove(r *registration) { heap.Remove(&l.heap, r.at) }

// registrations is a heap that tells each where it is, so that one can be taken out of the middle.
type registrations []*registration

func (h registrations) Len() int { return len(h) }

func (h registrations) Less(i, j int) bool {
	if h[i].turn != h[j].turn {
		return h[i].turn < h[j].turn
	}
	return h[i].covered < h[j].covered
}

func (h registrations) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push is of heap.Interface.
func (h *registrations) Push(x any) {
	r := x.(*registration) //nolint:forcetypeassert // line pushes nothing else
	r.at = len(*h)
	*h = append(*h, r)
}

// Pop is of heap.Interface.
func (h *registrations) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return r
}

// place finds the place for a registration that is in none.
func (c *Core) place(r *registration) {
	switch {
	case !c.follower.Started():
		r.place = placeUnplaced
		c.unplaced[r] = struct{}{}
	case r.covered > c.position:
		r.place = placeFuture
		c.futures.add(r)
	case r.covered == c.position:
		c.join(r)
	case r.stream.queue.Lagging():
		r.place = placeParked
		r.stream.parked[r] = struct{}{}
	case r.covered < c.window.Base()-c.limits.PassSpan:
		r.place = placeFar
		c.far.behind.add(r)
	case r.covered < c.window.Base():
		r.place = placeNear
		c.near.behind.add(r)
	case c.sweep != nil && r.covered < c.sweep.matched():
		r.place = placeLate
		c.late.add(r)
	default:
		r.place = placeReady
		c.ready.add(r)
	}
}

// join makes a registration live at the live position.
func (c *Core) join(r *registration) {
	delete(r.stream.regs, r.id)
	c.joinAt(r.stream, r.id, r.spec, r.first)
}

// joinAt makes live what needs everything after first, which is covered up to the live position.
func (c *Core) joinAt(st *stream, id uint64, spec match.Spec, first int64) {
	st.live[id] = c.live.Add(spec, st.id, id)
	st.queue.Join(id, first)
}

// count is the number of the stream's registrations.
func (st *stream) count() int { return len(st.live) + len(st.regs) }

// ids yields the stream's registrations.
func (st *stream) ids(yield func(id uint64) bool) {
	for id := range st.regs {
		if !yield(id) {
			return
		}
	}
	for id := range st.live {
		if !yield(id) {
			return
		}
	}
}

func (st *stream) has(id uint64) bool { return st.live[id] != nil || st.regs[id] != nil }

// remove takes a registration out of its place and its stream, and tells whether it was there.
func (c *Core) remove(st *stream, id uint64) bool {
	if g := st.live[id]; g != nil {
		c.live.Remove(g.Spec(), st.id, id)
		delete(st.live, id)
		return true
	}
	r := st.regs[id]
	if r == nil {
		return false
	}
	switch r.place {
	case placeUnplaced:
		delete(c.unplaced, r)
	case placeFuture:
		c.futures.remove(r)
	case placeReady:
		c.ready.remove(r)
	case placeLate:
		c.late.remove(r)
	case placeNear:
		c.near.behind.remove(r)
	case placeFar:
		c.far.behind.remove(r)
	case placeAwaiting:
		r.pass.awaits.remove(r)
	case placePassing:
		c.leave(r)
	case placeParked:
		delete(st.parked, r)
	case placeAgain, placeHeld, placeNone:
	}
	r.place = placeNone
	delete(st.regs, id)
	return true
}
