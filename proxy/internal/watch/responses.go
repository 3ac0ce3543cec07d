package watch

import "github.com/holdfastdb/holdfast/proxy/internal/wire"

// spansMax bounds the span contexts that one response names.
const spansMax = 128

// Response is one response to the client: the head, then the parts, which are shared and read-only. The slice that holds them is good
// until the next call of Next.
type Response struct {
	Head  wire.WatchHead
	Parts [][]byte
	// All is what the only part is all of; nil where there are others, or it is some of them.
	All *wire.Events
	// Spans are the span contexts of sampled writes among the events.
	Spans [][]byte
	// Events is how many events end with this response: those of a revision in fragments come with the first.
	Events int
}

// Next gives the next response, or false if there is none now.
func (c *Core) Next() (Response, bool) {
	if len(c.parts) > 0 {
		clear(c.parts) // they were sent, and must not be kept for an idle client
		c.parts = c.parts[:0]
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
			response, ok := c.turn(e.watch)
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

// Idle tells that Next has nothing to give before something else comes in.
func (c *Core) Idle() bool { return len(c.ready) == 0 && !c.Wanted() }

func (c *Core) pop() {
	if c.ready[0].isAnswer() {
		c.answers--
	}
	c.ready[0] = entry{}
	c.ready = rest(c.ready, 1)
}

// keptMax is the longest queue whose array is used again when it is empty.
const keptMax = 64

// rest is a queue without its first n, which were cleared. An empty one begins again in its array: a queue that mostly holds
// one would otherwise need a new array each time.
func rest[T any](queue []T, n int) []T {
	switch {
	case n < len(queue):
		return queue[n:]
	case cap(queue) > keptMax:
		return nil
	}
	return queue[:0]
}

// requeue gives a watch its next turn behind the others if it has more to say: a busy watch must not starve the rest of the
// stream.
func (c *Core) requeue(w *Watch) {
	w.inReady = false
	if w.last != nil || w.finish > 0 {
		c.enqueue(w)
	}
}

// turn gives the next response of a watch: one, or all the fragments of one, which must not be parted by other responses.
func (c *Core) turn(w *Watch) (Response, bool) {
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

// events joins what waits for the watch into one response of whole revisions.
func (c *Core) events(w *Watch) Response {
	bound := c.limits.ResponseBytes
	if w.fragment {
		bound = min(bound, c.limits.FragmentBytes)
	}
	bound -= wire.HeadBytesMax
	response := Response{Parts: c.parts[:0]}
	size, last := 0, int64(0)
	for r := w.first(); r != nil; r = w.first() {
		to, n := fit(r, bound-size)
		if to == r.from {
			if size > 0 {
				break
			}
			// One revision above the bound goes whole, or in fragments.
			to, n = r.from+1, r.events.Size(r.from, r.from+1)
			if w.fragment {
				return c.split(w, r)
			}
		}
		response.Parts = append(response.Parts, r.events.Bytes(r.from, to))
		r.events.Spans(r.from, to, func(span []byte) {
			if len(response.Spans) < spansMax {
				response.Spans = append(response.Spans, span)
			}
		})
		if response.All = nil; len(response.Parts) == 1 && r.from == 0 && to == r.events.Len() {
			response.All = r.events
		}
		response.Events += r.events.Count(r.from, to)
		size += n
		last = r.events.Revision(to - 1)
		r.from = to
		if r.from < r.to {
			break
		}
		c.shift(w)
	}
	if cap(response.Parts) <= keptMax {
		c.parts = response.Parts
	}
	c.sent(w, last, size)
	response.Head = c.head(w)
	return response
}

// fit gives the end and size of the revisions that fit into so many bytes.
func fit(r *run, bytesMax int) (to, size int) {
	if size = r.events.Size(r.from, r.to); size <= bytesMax {
		return r.to, size
	}
	low, high := r.from, r.to
	for low < high {
		middle := (low + high + 1) / 2
		if r.events.Size(r.from, middle) <= bytesMax {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low, r.events.Size(r.from, low)
}

// split cuts the first revision of r into fragments and gives the first of them.
func (c *Core) split(w *Watch, r *run) Response {
	revision := r.events.Revision(r.from)
	c.fragments = r.events.Split(r.from, c.limits.FragmentBytes-wire.HeadBytesMax)
	var spans [][]byte
	r.events.Spans(r.from, r.from+1, func(span []byte) { spans = append(spans, span) })
	events := r.events.Count(r.from, r.from+1)
	r.from++
	if r.from == r.to {
		c.shift(w)
	}
	w.told = max(w.told, revision)
	response := c.nextFragment(w)
	response.Spans, response.Events = spans, events
	return response
}

func (c *Core) nextFragment(w *Watch) Response {
	part := c.fragments[0]
	if c.fragments = c.fragments[1:]; len(c.fragments) == 0 {
		c.fragments = nil // it would keep the revision as long as the stream is idle
	}
	c.sent(w, w.told, len(part))
	head := c.head(w)
	head.Fragment = len(c.fragments) > 0
	return Response{Head: head, Parts: [][]byte{part}}
}

// sent books a response that goes out now.
func (c *Core) sent(w *Watch, revision int64, bytes int) {
	w.told = max(w.told, revision)
	w.idle = false
	c.bytes -= bytes
	c.lastBytes = [2]int{bytes, c.lastBytes[0]}
	c.reading()
	c.resume()
}
