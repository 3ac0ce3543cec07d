package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// catchUpMax is how long the log is kept for a member that has installed an image and does not come nearer to the end of the log.
const catchUpMax = 30 * time.Second

// againShare is how many times as much as usual the log may hold for a second image: the member would need one after the other without.
const againShare = 4

// needlessShare is the part of LogBytesKept that gathers of entries which every member has before they are cut: each cut is a sync.
const needlessShare = 16

// catchUp is a member that has installed an image and lacks what was written since.
type catchUp struct {
	index uint64 // up to which the member is known to have everything
	lacks uint64 // the least that it has lacked of the log's end
	ticks int    // for which the log is still kept for it
	still int    // ticks since it was heard of
}

// followCatchUps lets those go that need no more than the log keeps anyway, those whose time is over, and those that went away
// again. Raft has only so much in flight to a
// member: what it was not sent yet must stay in the log, or it would need the next image as soon as it had the last.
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

// tick takes in how far the member is now; most is for how many ticks the log is kept for one that comes no nearer.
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

// followMembers has a leader note how far the log of every member goes, learners too. Its heartbeats tell the others.
func (n *Node) followMembers() {
	if n.loop.state != raft.StateLeader {
		return
	}
	n.loop.everywhere = n.loop.commit
	n.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
		n.loop.everywhere = min(n.loop.everywhere, p.Match)
	})
}

// cutLog drops entries that nobody here needs any more: those that every member has, or that are far enough behind what is applied. Always
// below what the database has durably, and not above an image that is on its way to a follower, which will go on from there, nor above what
// that follower has until it has caught up.
func (n *Node) cutLog() {
	if n.storageBusy() || n.loop.incoming != nil {
		return
	}
	n.followMembers()
	n.followCatchUps()
	index, _, bytes := n.storage.extent()
	if target := n.cutTarget(index, bytes); target > index {
		mark := n.storage.cut(target)
		n.appendQ <- appendWork{cut: &mark} // has room
	}
}

// cutTarget is the index up to which the log may and should be cut, given the index before its first entry and the bytes it holds.
func (n *Node) cutTarget(mark, bytes uint64) uint64 {
	applied := n.status.applied.Load()
	target := uint64(0)
	if applied > mark && applied-mark >= n.cfg.SnapshotCount+n.cfg.CatchUpEntries {
		target = applied - n.cfg.CatchUpEntries
	}
	if needless := min(n.loop.everywhere, n.cfg.Applier.Durable()); n.storage.exceeds(needless, n.cfg.LogBytesKept/needlessShare) {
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
	// What raft has not heard of as applied may still be asked for.
	return min(target, n.raw.BasicStatus().Applied, n.cfg.Applier.Durable())
}

// LogBegins returns the index before the first entry that the log still holds; a member that has less needs a snapshot.
func (n *Node) LogBegins() uint64 {
	mark, _, _ := n.storage.extent()
	return mark
}
