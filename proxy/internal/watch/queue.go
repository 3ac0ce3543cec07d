package watch

import "github.com/holdfastdb/holdfast/proxy/internal/wire"

// run is an element of a watch's queue: the revisions at indexes [from, to) of shared events.
type run struct {
	events   *wire.Events
	from, to int
	next     *run
}

// first returns the oldest element of w's queue of buffered events, or nil if there is none.
func (w *Watch) first() *run {
	if w.last == nil {
		return nil
	}
	return w.last.next
}

// push appends the revisions of events at indexes [from, to), if any, to w's queue and schedules
// their response.
func (c *Core) push(w *Watch, events *wire.Events, from, to int) {
	if from == to {
		return
	}
	c.bytes += events.Size(from, to)
	events.Hold()
	c.enqueue(w)
	r := c.spare
	if c.spare = nil; r == nil {
		r = &run{}
	}
	*r = run{events: events, from: from, to: to, next: r}
	if w.last != nil {
		r.next, w.last.next = w.last.next, r
	}
	w.last = r
}

// shift removes the oldest element from w's queue, which must not be empty. The caller must release the
// events that it returns.
func (c *Core) shift(w *Watch) *wire.Events {
	r := w.last.next
	events := r.events
	if w.last.next = r.next; r == w.last {
		w.last = nil
	}
	*r = run{}
	c.spare = r
	return events
}
