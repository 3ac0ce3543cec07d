package watch

import (
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// A client has stopped reading when events have waited for stoppedAfter and it took none, and when what it took last would have reached it at
// slowestBytesPerS. It has one part in stoppedShare of the buffer then.
const (
	slowestBytesPerS = 256 << 10
	stoppedAfter     = time.Second
	stoppedShare     = 16
)

// At tells the time of the deliveries that follow. The buffer is for bursts: to fill it for a client that has stopped reading would cost memory,
// and all others the time to match, send and encode what can be fetched when it reads again.
func (c *Core) At(now time.Time) {
	switch {
	case c.bytes == 0:
		c.reading()
	case c.waitingSince.IsZero():
		c.waitingSince = now
	default:
		underWay := time.Duration(max(c.lastBytes[0], c.lastBytes[1])) * time.Second / slowestBytesPerS
		c.stopped = now.Sub(c.waitingSince) >= max(stoppedAfter, underWay)
	}
}

// reading takes in that the client has not stopped.
func (c *Core) reading() { c.waitingSince, c.stopped = time.Time{}, false }

// buffer is how many bytes of events may wait now.
func (c *Core) buffer() int {
	if c.stopped {
		return c.limits.BufferBytes / stoppedShare
	}
	return c.limits.BufferBytes
}

// Deliver takes in one interval (from, to] of a registration with its events; those at or below what is covered already
// are dropped. An interval that starts beyond the covered position leaves a hole: the watch registers anew. This and all else
// that hubs say for registrations that are gone is passed over.
func (c *Core) Deliver(w *Watch, reg uint64, from, to int64, events *wire.Events) {
	if w.reg != reg {
		return
	}
	position := w.position()
	switch {
	case to <= position:
		return
	case from > position:
		c.effects.Holes++
		c.again(w)
		return
	}
	first := events.After(position)
	if first < events.Len() {
		size := events.Size(first, events.Len())
		if c.bytes > 0 && c.owed != w && c.bytes+size > c.buffer() {
			c.suspend(w)
			return
		}
		c.bytes += c.take(w, events, first)
		c.enqueue(w)
		c.served(w)
	}
	w.covered = to
}

// take puts the revisions from the first on into the queue, and gives their size.
func (c *Core) take(w *Watch, events *wire.Events, first int) (size int) {
	if w.compacted && w.PreviousKV && events.Revision(first) == w.start {
		bare := events.WithoutPrevious(first)
		c.push(w, bare, 0)
		size = bare.Size(0, 1)
		first++
	}
	if first < events.Len() {
		c.push(w, events, first)
	}
	return size + events.Size(first, events.Len())
}

// Joined takes in that a registration is in the live path of its hub's stream from liveTo on.
func (c *Core) Joined(w *Watch, reg uint64, liveTo int64, feed *Position) {
	if w.reg == reg {
		w.covered, w.feed, w.catchesUp = max(w.position(), liveTo), feed, false
		c.served(w)
	}
}

// Missed takes in that the live path of a registration's hub has left something out: if it has joined, the watch registers anew.
func (c *Core) Missed(w *Watch, reg uint64) {
	if w.reg == reg && w.feed != nil {
		c.effects.Holes++
		c.again(w)
	}
}

// Broken takes in that a registration's hub has gone, or lost track: the watch registers anew.
func (c *Core) Broken(w *Watch, reg uint64) {
	if w.reg == reg {
		c.again(w)
	}
}

// Compacted takes in that a hub gave a registration up because what comes next is compacted: the watch ends.
func (c *Core) Compacted(w *Watch, reg uint64, compactRevision int64) {
	if w.reg != reg {
		return
	}
	if w.position()+1 >= compactRevision {
		// The hub spoke of an earlier position than the one that was reached since.
		c.again(w)
		return
	}
	c.unregister(w)
	c.compacted(w, compactRevision)
}

// compacted ends a watch after the events that wait before it.
func (c *Core) compacted(w *Watch, compactRevision int64) {
	w.ended, w.finish = true, compactRevision
	c.live--
	c.enqueue(w)
	c.served(w)
}

// register asks for a hub from the covered position on.
func (c *Core) register(w *Watch) {
	w.reg = c.newID()
	c.effects.Register = append(c.effects.Register, Registration{ID: w.reg, Watch: w, Next: w.covered + 1})
}

// unregister takes the watch off its hub and keeps what was covered.
func (c *Core) unregister(w *Watch) {
	if w.reg == 0 {
		return
	}
	w.covered = w.position()
	c.effects.Drop = append(c.effects.Drop, w.reg)
	w.reg, w.feed = 0, nil
}

func (c *Core) again(w *Watch) {
	c.unregister(w)
	c.register(w)
}

func (c *Core) suspend(w *Watch) {
	c.unregister(w)
	w.catchesUp = true
	c.suspended.all = append(c.suspended.all, w)
}

// resumeMax is how many suspended watches come back at a time: the hubs' deliveries to all clients wait meanwhile.
const resumeMax = 1000

// resume puts suspended watches back when half of the buffer is free again. The first of them has its turn for certain: beside busy ones there may
// never be room for a large delivery. Others follow when it has had that.
func (c *Core) resume() {
	if c.suspended.size() == 0 || c.owed != nil || c.bytes > c.buffer()/2 {
		return
	}
	c.owed = c.suspended.next()
	c.register(c.owed)
	for n := 1; n < resumeMax && c.suspended.size() > 0; n++ {
		c.register(c.suspended.next())
	}
}

// served takes in that a watch needs no turn any more: it has ended, or has got all that it missed.
func (c *Core) served(w *Watch) {
	if c.owed == w {
		c.owed = nil
		c.resume()
	}
}

// enqueue gives the watch a turn unless it has one.
func (c *Core) enqueue(w *Watch) {
	if !w.inReady {
		w.inReady = true
		c.ready = append(c.ready, entry{watch: w})
	}
}
