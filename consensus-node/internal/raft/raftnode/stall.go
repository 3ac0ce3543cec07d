package raftnode

import "sync/atomic"

// stallElections is how many election timeouts a leader's commit index must stand still for a stall.
const stallElections = 2

// stall detects a leader that hears its followers but cannot commit, for example because their disks hang. No
// election ends that state, and reads that cover an offer wait until it ends.
type stall struct {
	// commit is the commit index at the last tick, and ticks counts the ticks for which later entries have waited.
	// The loop owns both.
	commit uint64
	ticks  int
	// waitsFor is the first index that is not committed during a stall, and otherwise 0.
	waitsFor atomic.Uint64
}

// tick updates the state, and calls Config.StallChanged if a stall has begun or ended.
func (s *stall) tick(l *loop) {
	if l.leader == l.n.cfg.ID && l.lastIndex > l.commit && l.commit == s.commit {
		s.ticks++
	} else {
		s.commit, s.ticks = l.commit, 0
	}
	var waitsFor uint64
	if s.ticks >= stallElections*l.n.cfg.ElectionTicks && l.n.status.applied.Load() >= l.commit {
		waitsFor = l.commit + 1
	}
	if s.waitsFor.Swap(waitsFor) != waitsFor {
		l.n.cfg.StallChanged()
	}
}

// Stalled reports whether this member leads, has applied all committed entries, and has been unable to commit the
// next one for two election timeouts. It returns false from the moment at which that entry commits.
func (n *Node) Stalled() bool { return n.status.stall.waitsFor.Load() > n.status.commit.Load() }
