package hub

import (
	"container/heap"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/match"
)

// place is the state of a registration; see the package comment.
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
	placeScanning
	placeHeld
	placeParked
)

// registration is a client watch that is not live yet.
type registration struct {
	id     uint64
	spec   match.Spec
	stream *stream
	// covered is the revision up to which the proxy needs no more changes. During a scan, the
	// scan's position applies if it is higher.
	covered int64
	// first is the initial value of covered. The proxy's own position is never lower.
	first       int64
	place       place
	catchUpScan *catchUpScan
	// at is the index in the heap of its waitQueue, and round is waitQueue.round at the time it was added.
	at    int
	round uint64
	// valueBytes is the estimated size of a previous value fetched from a node.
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

// waitQueue is a priority queue of waiting registrations, ordered by the round in which they were added and
// then by the next revision that they need.
type waitQueue struct {
	heap registrations
	// round is the current round. Registrations added after it is raised queue behind all earlier
	// ones.
	round uint64
}

func (l *waitQueue) len() int { return len(l.heap) }

func (l *waitQueue) first() *registration {
	if len(l.heap) == 0 {
		return nil
	}
	return l.heap[0]
}

func (l *waitQueue) add(r *registration) {
	r.round = l.round
	heap.Push(&l.heap, r)
}

func (l *waitQueue) remove(r *registration) { heap.Remove(&l.heap, r.at) }

// registrations is a heap that records each element's index, so that any element can be removed.
type registrations []*registration

func (h registrations) Len() int { return len(h) }

func (h registrations) Less(i, j int) bool {
	if h[i].round != h[j].round {
		return h[i].round < h[j].round
	}
	return h[i].covered < h[j].covered
}

func (h registrations) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

// Push implements heap.Interface.
func (h *registrations) Push(x any) {
	r := x.(*registration) //nolint:forcetypeassert // waitQueue pushes only *registration
	r.at = len(*h)
	*h = append(*h, r)
}

// Pop implements heap.Interface.
func (h *registrations) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return r
}

// place schedules r according to the next revision that it needs: it makes r live or adds it to the queue in
// which it must wait. r must not be in any queue or scan.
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
	case r.stream.queue.MustPause(r.id):
		r.place = placeParked
		r.stream.parked[r] = struct{}{}
	case r.covered < c.window.Base()-c.limits.ScanSpan:
		r.place = placeFar
		c.far.behind.add(r)
	case r.covered < c.window.Base():
		r.place = placeNear
		c.near.behind.add(r)
	case c.windowScan != nil && r.covered < c.windowScan.matched():
		r.place = placeLate
		c.late.add(r)
	default:
		r.place = placeReady
		c.ready.add(r)
	}
}

// join makes a registration that has caught up live, so that it is matched against every new change.
func (c *Core) join(r *registration) {
	delete(r.stream.regs, r.id)
	c.joinAt(r.stream, r.id, r.spec, r.first)
}

// joinAt makes a registration live. It started after revision first and must have caught up to the
// live position.
func (c *Core) joinAt(st *stream, id uint64, spec match.Spec, first int64) {
	st.live[id] = c.live.Add(spec, st.id, id)
	st.queue.Join(id, first)
}

// count returns the number of registrations on the stream.
func (st *stream) count() int { return len(st.live) + len(st.regs) }

// ids yields the IDs of the stream's registrations.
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

// remove removes a registration from its stream and from any queue or scan. It reports whether the
// registration existed.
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
		r.catchUpScan.awaits.remove(r)
	case placeScanning:
		c.leave(r)
	case placeParked:
		delete(st.parked, r)
	case placeAgain, placeHeld, placeNone:
	}
	r.place = placeNone
	delete(st.regs, id)
	return true
}
