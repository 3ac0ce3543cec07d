package watch

import (
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// Memory is a stream's access to the memory that all streams share. A watch whose delivery is refused is suspended.
// It resumes in a turn, which is memory that has been set aside for the stream.
type Memory interface {
	// Admit reports whether the stream may buffer the events.
	Admit(events *wire.Events, need Need) bool
	// Turn reports whether the stream has a turn. If not, the caller calls Core.Resume once that may have changed.
	Turn(bufferedBytes int) bool
	// EndTurn returns what is left of the stream's turn, if it has one.
	EndTurn()
}

// Need describes the watch that a delivery is for.
type Need struct {
	// Live is true if the watch has caught up with its hub.
	Live bool
	// Owed is true for the first delivery to the first watch of a turn. It must be admitted unless it is larger than the
	// whole turn. The watch is then the first of the next turn too, which must be large enough.
	Owed bool
	// BufferedBytes is the size of the events that the stream has already.
	BufferedBytes int
}

// yieldAfter is how long a client may take to read its buffered events while others wait for memory.
const yieldAfter = time.Second

// Yield is called periodically while other streams wait for memory. If the client has not read the events that were buffered
// at a call yieldAfter ago, Yield drops all buffered events and reports true. Their watches are suspended, and fetch them
// again in a later turn.
func (c *Core) Yield(now time.Time) bool {
	if c.unread <= 0 {
		c.unread, c.unreadSince = c.bytes, now
		return false
	}
	if now.Sub(c.unreadSince) < yieldAfter {
		return false
	}
	for _, e := range c.ready {
		if w := e.watch; w != nil && w.last != nil {
			c.rewind(w)
		}
	}
	c.unread = 0
	return true
}

// rewind drops w's buffered events and moves it back to the first of them. A watch that has ended as compacted only drops
// them: they are older than the compact revision that its client is sent.
func (c *Core) rewind(w *Watch) {
	sent := w.sent()
	c.drop(w)
	if w.state == registered || w.state == withholding {
		c.suspend(w)
	}
	w.covered = sent
}

// drop empties w's queue.
func (c *Core) drop(w *Watch) {
	for r := w.first(); r != nil; r = w.first() {
		c.unbuffer(r.events.Size(r.from, r.to))
		c.shift(w).Release()
	}
}

// dropFragments forgets the unsent fragments, if any.
func (c *Core) dropFragments() {
	for _, fragment := range c.fragments {
		c.unbuffer(fragment.Size())
	}
	if c.fragmented != nil {
		c.fragmented.Release()
	}
	c.fragments, c.fragmented = nil, nil
}

// unbuffer records that events have left the buffer.
func (c *Core) unbuffer(bytes int) {
	c.bytes -= bytes
	c.unread = max(0, c.unread-bytes)
}
