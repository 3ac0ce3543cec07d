package watch

import "github.com/holdfastdb/holdfast/proxy/internal/wire"

// withheld is a revision that a watch was not sent because it lacks a previous value. It waits for a read
// barrier, which shows whether and where the history was compacted.
type withheld struct {
	wire.Incomplete

	events *wire.Events
	watch  *Watch
	reg    uint64 // the registration that delivered the events
}

// withhold stops w before an incomplete revision of events, until the next read barrier.
func (c *Core) withhold(w *Watch, events *wire.Events, at wire.Incomplete) {
	events.Hold()
	c.enter(w, withholding)
	w.covered = events.Revision(at.Index) - 1
	c.checks = append(c.checks, check{withheld: &withheld{at, events, w, w.reg}})
	c.settled(w)
}

// resolve ends a stopped watch as compacted, or continues it if no previous value existed.
func (c *Core) resolve(h *withheld, compactRevision int64) {
	defer h.events.Release()
	w, revision := h.watch, h.events.Revision(h.Index)
	if w.state != withholding || w.reg != h.reg { // it has been canceled or suspended since
		return
	}
	switch {
	case revision <= compactRevision:
		c.endCompacted(w, compactRevision)
	case h.Certain: // it did not fit into a message, or the barrier is that of a member without a quorum
		c.endCompacted(w, revision+1)
	default:
		c.push(w, h.events, h.Index, h.Index+1)
		w.covered = revision
		c.enter(w, registered)
	}
}
