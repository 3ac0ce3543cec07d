package watch

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// A client has stopped reading if it has read none of its buffered events for stoppedAfter, or for
// the time that its last responses take at slowestBytesPerS if that is longer. Its buffer then
// shrinks to 1/stoppedShare of the limit.
const (
	slowestBytesPerS = 256 << 10
	stoppedAfter     = time.Second
	stoppedShare     = 16
)

// At sets the time of the following deliveries and checks whether the client has stopped reading.
// The buffer is meant for bursts. Filling it for a stalled client would waste memory, and slow
// other clients by matching, sending and encoding events that can be fetched later.
func (c *Core) At(now time.Time) {
	switch {
	case c.bytes == 0:
		c.reading()
	case c.waitingSince.IsZero():
		c.waitingSince = now
	default:
		transferTime := time.Duration(max(c.lastBytes[0], c.lastBytes[1])) * time.Second / slowestBytesPerS
		c.stopped = now.Sub(c.waitingSince) >= max(stoppedAfter, transferTime)
	}
}

// reading records that the client has not stopped reading.
func (c *Core) reading() { c.waitingSince, c.stopped = time.Time{}, false }

// buffer returns the current limit on buffered event bytes.
func (c *Core) buffer() int {
	if c.stopped {
		return c.limits.BufferBytes / stoppedShare
	}
	return c.limits.BufferBytes
}

// Deliver processes the events of registration reg in (from, to], dropping those at or below the revision
// that the watch has reached. An interval that starts beyond that revision is a gap, and the watch registers
// again. Like the other methods that take reg, it ignores a stale registration.
func (c *Core) Deliver(w *Watch, reg uint64, from, to int64, events *wire.Events) {
	if !w.Registered(reg) {
		return
	}
	position := w.position()
	switch {
	case to <= position:
		return
	case from > position:
		c.effects.Holes++
		c.enter(w, registered)
		return
	}
	first := events.After(position)
	if first < events.Len() {
		size := events.Size(first, events.Len())
		need := Need{Live: w.feed != nil, Owed: c.owed == w, BufferedBytes: c.bytes}
		if c.bytes > 0 && !need.Owed && c.bytes+size > c.buffer() || !c.memory.Admit(events, need) {
			c.suspend(w)
			return
		}
		if rest := c.take(w, events, first); rest.Index < events.Len() {
			c.withhold(w, events, rest)
			return
		}
		c.served(w)
	}
	w.covered = to
}

// take buffers the revisions from index first on. It stops at the first that lacks a previous value, and
// returns it.
func (c *Core) take(w *Watch, events *wire.Events, first int) wire.Incomplete {
	if w.startsAtCompaction && w.PreviousKV && events.Revision(first) == w.start {
		c.push(w, events.WithoutPrevious(first), 0, 1)
		first++
	}
	rest := events.FirstIncomplete(first)
	c.push(w, events, first, rest.Index)
	return rest
}

// Joined records that registration reg has caught up with its hub at revision liveTo. From then on the watch
// advances with feed, the revision that the whole hub stream has reached.
func (c *Core) Joined(w *Watch, reg uint64, liveTo int64, feed *Position) {
	if w.Registered(reg) {
		w.covered, w.feed, w.catchesUp = max(w.position(), liveTo), feed, false
		c.settled(w)
	}
}

// Missed handles a gap in the revisions that reg's hub reported for its whole stream. If reg had caught up
// with the hub, the watch registers again.
func (c *Core) Missed(w *Watch, reg uint64) {
	if w.Registered(reg) && w.feed != nil {
		c.effects.Holes++
		c.enter(w, registered)
	}
}

// Broken registers the watch again because reg's hub has failed or lost the registration.
func (c *Core) Broken(w *Watch, reg uint64) {
	if w.Registered(reg) {
		c.enter(w, registered)
	}
}

// Compacted handles a hub ending reg because the next revision is compacted. The watch ends, unless
// it no longer needs the compacted revisions.
func (c *Core) Compacted(w *Watch, reg uint64, compactRevision int64) {
	if !w.Registered(reg) {
		return
	}
	if w.position()+1 >= compactRevision {
		// The watch has advanced past the position that the hub referred to.
		c.enter(w, registered)
		return
	}
	c.endCompacted(w, compactRevision)
}

// endCompacted ends a watch as compacted. Its buffered events are sent first.
func (c *Core) endCompacted(w *Watch, compactRevision int64) {
	c.enter(w, compacted)
	w.finish = compactRevision
	c.enqueue(w)
	c.settled(w)
}

func (c *Core) suspend(w *Watch) {
	c.enter(w, suspended)
	w.catchesUp = true
	if c.owed == w { // it has not had its delivery yet, so it stays first
		c.suspended.all = slices.Insert(c.suspended.all, 0, w)
	} else {
		c.suspended.all = append(c.suspended.all, w)
	}
	c.endTurn(w)
}

// resumeMax limits how many suspended watches resume at once, because resuming blocks the hubs'
// deliveries to all clients.
const resumeMax = 1000

// Resume registers suspended watches again once half of the buffer is free and the stream has a turn, and
// reports whether it did. The first of them is guaranteed its next delivery, since busy watches could
// otherwise starve a large one. Further watches resume only after that.
func (c *Core) Resume() bool {
	if c.suspended.size() == 0 || c.owed != nil || c.bytes > c.buffer()/2 || !c.memory.Turn(c.bytes) {
		return false
	}
	c.owed = c.suspended.next()
	c.enter(c.owed, registered)
	for n := 1; n < resumeMax && c.suspended.size() > 0; n++ {
		c.enter(c.suspended.next(), registered)
	}
	return true
}

// served ends w's exemption from the buffer limit (see Resume), if it has one, and resumes more watches. It
// is called when w receives events.
func (c *Core) served(w *Watch) {
	if c.owed == w {
		c.owed = nil
		c.Resume()
	}
}

// settled is served for a watch that needs no turn any more, because it has caught up, waits for a barrier or has ended.
func (c *Core) settled(w *Watch) {
	owed := c.owed == w
	if c.endTurn(w); owed {
		c.Resume()
	}
}

// endTurn ends the stream's turn when w leaves it, unless another watch is still owed its delivery.
func (c *Core) endTurn(w *Watch) {
	if c.owed == w || c.owed == nil {
		c.owed = nil
		c.memory.EndTurn()
	}
}

// enqueue adds w to the response queue unless it is already there.
func (c *Core) enqueue(w *Watch) {
	if !w.inReady {
		w.inReady = true
		c.ready = append(c.ready, entry{watch: w})
	}
}
