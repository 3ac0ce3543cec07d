package watch

import (
	"sort"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// Response is one response to the client: Head followed by Parts. The parts are shared and
// read-only, and the Parts slice is valid until the next call to Next.
type Response struct {
	Head  wire.WatchHead
	Parts [][]byte
	// Held has the sources of the parts, and is valid as long as Parts. The caller must release each when the
	// response has been sent.
	Held []*wire.Events
	// All is the source of the events if the response consists of exactly one complete Events
	// value, and nil otherwise.
	All *wire.Events
	// Spans holds the span contexts of the sampled writes among the events.
	Spans [][]byte
	// Events is the number of events in the response. All events of a fragmented revision are
	// counted in its first fragment.
	Events int
	// Watch is the watch of a response with events, and First the revision of the first one.
	Watch *Watch
	First int64
}

// Next returns the next response, or false if none is ready.
func (c *Core) Next() (Response, bool) {
	if len(c.parts) > 0 {
		clear(c.parts) // do not retain sent events for an idle client
		clear(c.held)
		c.parts, c.held = c.parts[:0], c.held[:0]
	}
	if len(c.ready) == 0 && (c.wanted || c.dueNow()) {
		c.wanted = false
		c.answer(entry{all: true})
	}
	for len(c.ready) > 0 {
		e := c.ready[0]
		switch {
		case e.control != nil:
			c.pop()
			return Response{Head: *e.control}, true
		case e.creates != nil:
			c.pop()
			e.creates.announced = true
			head := c.head(e.creates)
			head.Created = true
			return Response{Head: head}, true
		case e.all:
			c.pop()
			c.progress()
			if c.wanted && len(c.ready) == 0 {
				return Response{}, false
			}
		case e.notice:
			c.pop()
			e.watch.notify = true
			if e.watch.current() {
				return Response{Head: c.notice(e.watch, e.watch.sent())}, true
			}
		default:
			response, ok := c.nextResponse(e.watch)
			if len(c.fragments) == 0 {
				c.pop()
				c.requeue(e.watch)
			}
			if ok {
				return response, true
			}
		}
	}
	return Response{}, false
}

// Idle reports whether Next has nothing to return until the Core receives more input.
func (c *Core) Idle() bool { return len(c.ready) == 0 && !c.Wanted() }

func (c *Core) pop() {
	if c.ready[0].isAnswer() {
		c.answers--
	}
	c.ready[0] = entry{}
	c.ready = dropFirst(c.ready, 1)
}

// keptMax is the largest capacity at which an empty queue's array is reused.
const keptMax = 64

// dropFirst returns queue without its first n elements, which the caller has cleared. An emptied queue
// reuses its array; otherwise a queue that usually holds one element would allocate every time.
func dropFirst[T any](queue []T, n int) []T {
	switch {
	case n < len(queue):
		return queue[n:]
	case cap(queue) > keptMax:
		return nil
	}
	return queue[:0]
}

// requeue moves w to the back of the response queue if it has more to send, so that a busy watch
// cannot starve the others.
func (c *Core) requeue(w *Watch) {
	w.inReady = false
	if w.last != nil || w.finish > 0 {
		c.enqueue(w)
	}
}

// nextResponse returns the next response for w, or false if there is none. The fragments of a revision are
// returned consecutively, with no other responses between them.
func (c *Core) nextResponse(w *Watch) (Response, bool) {
	switch {
	case len(c.fragments) > 0:
		return c.nextFragment(w), true
	case w.last != nil:
		return c.events(w), true
	case w.finish > 0:
		head := c.head(w)
		head.Canceled, head.CompactRevision = true, w.finish
		w.finish = 0
		return Response{Head: head}, true
	}
	return Response{}, false
}

// events combines w's buffered events into one response of complete revisions.
func (c *Core) events(w *Watch) Response {
	bound := c.limits.ResponseBytes
	if w.fragment {
		bound = min(bound, c.limits.FragmentBytes)
	}
	bound -= wire.HeadBytesMax
	response := Response{Parts: c.parts[:0], Held: c.held[:0], Watch: w, First: w.sent() + 1}
	size, last := 0, int64(0)
	for r := w.first(); r != nil; r = w.first() {
		to, n := fit(r, bound-size)
		if to == r.from {
			if size > 0 {
				break
			}
			// A single revision over the limit is sent whole, or in fragments if requested.
			to, n = r.from+1, r.events.Size(r.from, r.from+1)
			if w.fragment {
				return c.split(w, r)
			}
		}
		w.checkOrder(r, to)
		response.Parts = r.events.AppendParts(response.Parts, r.from, to)
		r.events.Spans(r.from, to, func(span []byte) { response.Spans = append(response.Spans, span) })
		if response.All = nil; len(response.Held) == 0 && r.from == 0 && to == r.events.Len() {
			response.All = r.events
		}
		response.Events += r.events.Count(r.from, to)
		size += n
		last = r.events.Revision(to - 1)
		r.from = to
		response.Held = append(response.Held, r.events)
		if r.from < r.to {
			r.events.Hold()
			break
		}
		c.shift(w) // the response takes over its hold
	}
	if cap(response.Parts) <= keptMax {
		c.parts, c.held = response.Parts, response.Held
	}
	c.sent(w, last, size)
	response.Head = c.head(w)
	response.Head.Header.Revision = last
	return response
}

// checkOrder checks that the revisions of r before the index to, which are about to be sent, keep rising.
func (w *Watch) checkOrder(r *run, to int) {
	if invariants.Enabled {
		for i := r.from; i < to; i++ {
			w.order.Above(r.events.Revision(i), "a watch got an event at or below a revision that it had reached")
		}
	}
}

// fit returns the end index and size of the longest prefix of r that fits into bytesMax.
func fit(r *run, bytesMax int) (to, size int) {
	if size = r.events.Size(r.from, r.to); size <= bytesMax {
		return r.to, size
	}
	to = r.from + sort.Search(r.to-r.from, func(i int) bool { return r.events.Size(r.from, r.from+i+1) > bytesMax })
	return to, r.events.Size(r.from, to)
}

// split divides the first revision of r into fragments and returns the first one.
func (c *Core) split(w *Watch, r *run) Response {
	w.checkOrder(r, r.from+1)
	revision := r.events.Revision(r.from)
	c.fragments = r.events.Split(r.from, c.limits.FragmentBytes-wire.HeadBytesMax)
	var spans [][]byte
	r.events.Spans(r.from, r.from+1, func(span []byte) { spans = append(spans, span) })
	events := r.events.Count(r.from, r.from+1)
	c.fragmented = r.events
	c.fragmented.Hold()
	r.from++
	if r.from == r.to {
		c.shift(w).Release()
	}
	c.fragmentRevision = revision
	response := c.nextFragment(w)
	response.Spans, response.Events = spans, events
	return response
}

func (c *Core) nextFragment(w *Watch) Response {
	parts, events := c.fragments[0], c.fragmented
	events.Hold()
	if c.fragments = c.fragments[1:]; len(c.fragments) == 0 {
		c.dropFragments() // do not retain the revision while the stream is idle
	}
	c.sent(w, c.fragmentRevision, parts.Size())
	head := c.head(w)
	head.Header.Revision = c.fragmentRevision
	head.Fragment = len(c.fragments) > 0
	return Response{Head: head, Parts: parts, Held: []*wire.Events{events}, Watch: w, First: c.fragmentRevision}
}

// sent updates the state for an outgoing response and resumes suspended watches if possible.
func (c *Core) sent(w *Watch, revision int64, bytes int) {
	w.sentRevision = max(w.sentRevision, revision)
	w.atEvent = revision == w.sentRevision
	w.idle = false
	c.unbuffer(bytes)
	c.lastBytes = [2]int{bytes, c.lastBytes[0]}
	c.reading()
	c.Resume()
}
