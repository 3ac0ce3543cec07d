package raftnode

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// hungAfter is how long one log write may take before the member gets out of the others' way.
	hungAfter = 2 * timing.T
	// hungForLongAfter is how long it may take before a leader that could not hand over stops sending heartbeats.
	hungForLongAfter = 5 * timing.T
	// blockedAfter is how long a member may apply nothing although entries are committed. One entry can take seconds.
	blockedAfter = 4 * timing.T
)

// hangs notices that this member's storage has stopped. Raft does not, because heartbeats need no disk. DESIGN.md has
// the rules. The loop owns it.
//
// It counts ticks instead of reading the clock, so a pause of the whole process does not count.
type hangs struct {
	n *Node
	l *loop

	// writing counts the ticks for which the current log write has run, and applying those for which a committed entry
	// has waited without any being applied.
	writing, applying int
	applied           uint64 // at the last tick

	// hung is set if the log write has taken too long, and another voter reaches a much faster quorum.
	hung bool
}

func (h *hangs) tick() {
	l, now := h.l, h.n.cfg.Now()
	applied := h.n.status.applied.Load()
	countWhile(&h.applying, applied == h.applied && applied < l.commit)
	h.applied = applied

	waited := l.outliers.log.waiting(now)
	countWhile(&h.writing, waited >= h.n.cfg.Tick)
	hung := h.n.cfg.lasted(h.writing, hungAfter) && slices.ContainsFunc(l.voters, func(id uint64) bool {
		return id != h.n.cfg.ID && l.prospect(id).Sync < waited/2
	})
	if hung && !h.hung {
		h.n.cfg.Logger.Warn("a write to the Raft log hangs, so this member leaves leadership to the others: check its disk",
			"waited", waited.Round(time.Millisecond).String())
	}
	h.hung = hung
}

// blocked reports whether this member has stopped applying committed entries, as it does if its database hangs.
func (h *hangs) blocked() bool { return h.n.cfg.lasted(h.applying, blockedAfter) }

// countWhile adds a tick to a counter while a condition holds, and otherwise resets it.
func countWhile(ticks *int, holds bool) {
	if holds {
		*ticks++
	} else {
		*ticks = 0
	}
}

// lasted reports whether a number of ticks is at least as long as a wait.
func (c *Config) lasted(ticks int, wait timing.Wait) bool {
	return time.Duration(ticks)*c.Tick >= c.timing().Of(wait)
}
