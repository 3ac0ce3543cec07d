package raftnode

import (
	"sync/atomic"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// stalledAfter is how long a leader's commit index must stand still for a stall.
const stalledAfter = 2 * timing.T

// stall detects a leader that hears its followers but cannot commit, because too many disks hang. Reads that cover
// an offer wait until that state ends.
type stall struct {
	// commit is the commit index at the last tick, and ticks counts the ticks for which later entries have waited.
	// reported is whether the last heartbeat from a leader said that it is stalled. The loop owns all three.
	commit   uint64
	ticks    int
	reported bool
	// writes is whether the leader, which may be this member, is stalled. The loop owns it too.
	writes bool
	// waitsFor is the first index that is not committed, if this member was stalled at the last tick and had applied all
	// before it. It is 0 otherwise.
	waitsFor atomic.Uint64
}

// tick updates the state, and reports whether a stall has begun or ended.
func (s *stall) tick(l *loop) (changed bool) {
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
	changed = s.waitsFor.Swap(waitsFor) != waitsFor || s.writes != writes
	s.writes = writes
	return changed
}
