package raftnode

import (
	"sync/atomic"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// stalledAfter is how long a leader's commit index must stand still for a stall.
const stalledAfter = 2 * timing.T

// stall detects a leader that hears its followers but cannot commit, because too many disks hang. No election could
// end that state, and reads that cover an offer wait until it ends.
type stall struct {
	// commit is the commit index at the last tick, and ticks counts the ticks for which later entries have waited.
	// reported is whether the last heartbeat from a leader said that it is stalled. The loop owns all three.
	commit   uint64
	ticks    int
	reported bool
	// waitsFor is the result of the last tick for Node.Stalled: the first index that is not committed, or 0.
	waitsFor atomic.Uint64
	// writes is the result of Node.WritesStalled.
	writes atomic.Bool
}

// tick updates the state, and calls Config.HealthChanged if a stall has begun or ended.
func (s *stall) tick(l *loop) {
	leads := l.leader == l.n.cfg.ID
	countWhile(&s.ticks, leads && l.lastIndex > l.commit && l.commit == s.commit)
	s.commit = l.commit
	s.reported = s.reported && l.leader != 0 && !leads

	stalled := l.n.cfg.lasted(s.ticks, stalledAfter)
	var waitsFor uint64
	if stalled && l.n.status.applied.Load() >= l.commit {
		waitsFor = l.commit + 1
	}
	writes := stalled || s.reported
	formerWait, formerWrites := s.waitsFor.Swap(waitsFor), s.writes.Swap(writes)
	if formerWait != waitsFor || formerWrites != writes {
		l.n.cfg.HealthChanged()
	}
}

// WritesStalled reports whether the leader, which may be this member, has been unable to commit for 2 T.
func (n *Node) WritesStalled() bool { return n.status.stall.writes.Load() }

// Stalled reports whether this member leads, its writes are stalled, and it has applied all committed entries. It
// returns false from the moment at which the next entry commits.
func (n *Node) Stalled() bool { return n.status.stall.waitsFor.Load() > n.status.commit.Load() }
