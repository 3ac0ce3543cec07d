package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// catchUpMax is how long the log is retained for a member that has installed a snapshot but is not
// closing the gap to the end of the log.
const catchUpMax = 30 * timing.T

// againShare multiplies the log size limit when a member needs a second snapshot. Otherwise the
// member could need one snapshot after another.
const againShare = 4

// Entries that every member has are truncated once they exceed 1/needlessShare of LogBytesKept.
// They are batched because each truncation costs a sync.
const needlessShare = 16

// catchUp tracks a member that has installed a snapshot and still lacks the later entries.
type catchUp struct {
	index uint64 // the member has all entries up to this index
	lacks uint64 // smallest lag so far, in entries
	ticks int    // remaining ticks for which the log is retained
	still int    // ticks since the member was last active
}

// followCatchUps stops retaining extra log entries for a member that installed a snapshot once the normal
// retention covers its lag, its lag has not shrunk for catchUpMax, or it has become inactive. Raft limits the
// entries in flight to a member, so the unsent ones must be retained or the member would immediately need
// another snapshot.
func (s *snapshotSends) followCatchUps() {
	if len(s.catchUps) == 0 {
		return
	}
	applied := s.n.status.applied.Load()
	kept := max(s.n.storage.above(s.n.cfg.LogBytesKept/2), applied-min(applied, s.n.cfg.CatchUpEntries))
	peers := s.l.peers()
	for id, c := range s.catchUps {
		c = c.tick(applied, peers[id], s.catchUpTicks())
		if s.catchUps[id] = c; c.index >= kept || c.ticks <= 0 || c.still > 2*s.n.cfg.ElectionTicks {
			delete(s.catchUps, id)
		}
	}
}

// tick returns c updated with the member's progress. most is the number of ticks for which the log
// is retained if the lag does not shrink.
func (c catchUp) tick(applied uint64, peer Peer, most int) catchUp {
	c.ticks, c.still = c.ticks-1, c.still+1
	if peer.Active {
		c.still = 0
	}
	c.index = max(c.index, peer.Match)
	if lacks := applied - min(applied, c.index); lacks < c.lacks {
		c.lacks, c.ticks = lacks, most
	}
	return c
}

func (s *snapshotSends) catchUpTicks() int {
	tick := s.n.cfg.Tick
	return int(timing.Model{Heartbeat: tick, Election: time.Duration(s.n.cfg.ElectionTicks) * tick}.Of(catchUpMax) / tick)
}

// followMembers, on a leader, records the highest committed index that every member has, including
// learners. Heartbeats carry it to the followers.
func (l *loop) followMembers() {
	if l.state != raft.StateLeader {
		return
	}
	l.everywhere = l.commit
	l.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		l.everywhere = min(l.everywhere, p.Match)
	})
}

// cutLog truncates entries that every member has or that are far enough behind the applied index.
// It never truncates beyond the database's durable index. Within the log size limit, it also keeps
// the entries that follow a snapshot being sent, until the receiver has caught up.
func (l *loop) cutLog() {
	if l.storageBusy() || l.incoming != nil {
		return
	}
	l.followMembers()
	l.sends.followCatchUps()
	index, _, bytes := l.n.storage.extent()
	if target := l.cutTarget(index, bytes); target > index {
		base := l.n.storage.cut(target)
		l.n.appendQ <- appendWork{cut: &base} // does not block: storageBusy was false
	}
}

// cutTarget returns the index up to which the log should be truncated, given the index before its
// first entry and its size.
func (l *loop) cutTarget(base, bytes uint64) uint64 {
	applied := l.n.status.applied.Load()
	target := uint64(0)
	if applied > base && applied-base >= l.n.cfg.SnapshotCount+l.n.cfg.CatchUpEntries {
		target = applied - l.n.cfg.CatchUpEntries
	}
	if needless := min(l.everywhere, l.n.applier.Durable()); l.n.storage.exceeds(needless, l.n.cfg.LogBytesKept/needlessShare) {
		target = max(target, needless)
	}
	held := uint64(nothingHeld)
	for _, index := range l.sends.sending {
		held = min(held, index)
	}
	for _, c := range l.sends.catchUps {
		held = min(held, c.index)
	}
	bound := l.n.cfg.LogBytesKept
	if held < nothingHeld {
		bound = l.n.cfg.LogBytesMax
		if l.sends.again {
			bound *= againShare
		}
	}
	if bytes > bound {
		target = max(target, l.n.storage.above(bound/2))
	} else {
		target = min(target, held)
	}
	if target <= base {
		return target
	}
	// Raft may still read entries that it does not yet know to be applied.
	return min(target, l.raw.BasicStatus().Applied, l.n.applier.Durable())
}

// LogBegins returns the index before the first entry in the log. A member that is behind this index
// needs a snapshot.
func (n *Node) LogBegins() uint64 {
	base, _, _ := n.storage.extent()
	return base
}

// LogBytes returns the size of the entries in memory.
func (n *Node) LogBytes() int64 {
	_, _, bytes := n.storage.extent()
	return int64(bytes)
}
