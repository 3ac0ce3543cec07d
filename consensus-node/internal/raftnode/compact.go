package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// catchUpMax is how long the log is retained for a member that has installed a snapshot but is not
// closing the gap to the end of the log.
const catchUpMax = 30 * time.Second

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

// followCatchUps stops retaining the log for members that are within the normal retention, have
// timed out, or have become inactive. Raft limits the entries in flight to a member, so the unsent
// ones must be retained or the member would immediately need another snapshot.
func (n *Node) followCatchUps() {
	if len(n.loop.catchUps) == 0 {
		return
	}
	applied := n.status.applied.Load()
	kept := max(n.storage.above(n.cfg.LogBytesKept/2), applied-min(applied, n.cfg.CatchUpEntries))
	peers := n.peers()
	for id, c := range n.loop.catchUps {
		c = c.tick(applied, peers[id], n.catchUpTicks())
		if n.loop.catchUps[id] = c; c.index >= kept || c.ticks <= 0 || c.still > 2*n.cfg.ElectionTicks {
			delete(n.loop.catchUps, id)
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

func (n *Node) catchUpTicks() int { return int(catchUpMax / n.cfg.Tick) }

// followMembers, on a leader, records the highest committed index that every member has, including
// learners. Heartbeats carry it to the followers.
func (n *Node) followMembers() {
	if n.loop.state != raft.StateLeader {
		return
	}
	n.loop.everywhere = n.loop.commit
	n.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		n.loop.everywhere = min(n.loop.everywhere, p.Match)
	})
}

// cutLog truncates entries that every member has or that are far enough behind the applied index.
// It never truncates beyond the database's durable index. Within the log size limit, it also keeps
// the entries that follow a snapshot being sent, until the receiver has caught up.
func (n *Node) cutLog() {
	if n.storageBusy() || n.loop.incoming != nil {
		return
	}
	n.followMembers()
	n.followCatchUps()
	index, _, bytes := n.storage.extent()
	if target := n.cutTarget(index, bytes); target > index {
		mark := n.storage.cut(target)
		n.appendQ <- appendWork{cut: &mark} // does not block: storageBusy was false
	}
}

// cutTarget returns the index up to which the log should be truncated, given the index before its
// first entry and its size.
func (n *Node) cutTarget(mark, bytes uint64) uint64 {
	applied := n.status.applied.Load()
	target := uint64(0)
	if applied > mark && applied-mark >= n.cfg.SnapshotCount+n.cfg.CatchUpEntries {
		target = applied - n.cfg.CatchUpEntries
	}
	if needless := min(n.loop.everywhere, n.applier.Durable()); n.storage.exceeds(needless, n.cfg.LogBytesKept/needlessShare) {
		target = max(target, needless)
	}
	held := uint64(nothingHeld)
	for _, index := range n.loop.sending {
		held = min(held, index)
	}
	for _, c := range n.loop.catchUps {
		held = min(held, c.index)
	}
	bound := n.cfg.LogBytesKept
	if held < nothingHeld {
		bound = n.cfg.LogBytesMax
		if n.loop.again {
			bound *= againShare
		}
	}
	if bytes > bound {
		target = max(target, n.storage.above(bound/2))
	} else {
		target = min(target, held)
	}
	if target <= mark {
		return target
	}
	// Raft may still read entries that it does not yet know to be applied.
	return min(target, n.raw.BasicStatus().Applied, n.applier.Durable())
}

// LogBegins returns the index before the first entry in the log. A member that is behind this index
// needs a snapshot.
func (n *Node) LogBegins() uint64 {
	mark, _, _ := n.storage.extent()
	return mark
}
