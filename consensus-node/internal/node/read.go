package node

import (
	"context"
	"fmt"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Linearize uses a read index to return a view with every write acknowledged before the call. The
// caller releases it.
func (n *Node) Linearize(ctx context.Context) (*View, error) {
	end := stage.Begin(ctx, stage.Stage{Name: stage.ReadIndex})
	index, err := n.cfg.Raft.ReadIndex(ctx)
	end()
	if err != nil {
		return nil, err
	}
	view, err := n.AtIndex(ctx, index)
	if err == nil {
		n.joined.Store(true)
	}
	return view, err
}

// Joined reports whether Linearize has succeeded, so that the node has all writes from before its start.
func (n *Node) Joined() bool { return n.joined.Load() }

// AtIndex waits for a view that includes the log entry at index. The caller releases it.
func (n *Node) AtIndex(ctx context.Context, index uint64) (*View, error) {
	defer stage.Begin(ctx, stage.Stage{Name: stage.ApplyWait})()
	if err := n.applied.wait(ctx, index); err != nil {
		return nil, err
	}
	return n.Current()
}

// CatchUp waits until the node has applied the entry at index or a read index, whichever comes first, or
// until ctx ends. The read index ends the wait for an entry that the cluster has lost in a rollback.
func (n *Node) CatchUp(ctx context.Context, index uint64) {
	if n.applied.value() >= index {
		return
	}
	defer stage.Begin(ctx, stage.Stage{Name: stage.ApplyWait})()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		if latest, err := n.cfg.Raft.ReadIndex(ctx); err == nil {
			_ = n.applied.wait(ctx, latest) // either outcome ends the wait
		}
	}()
	_ = n.applied.wait(ctx, index) // as above
}

// Readable returns nil if the node can serve a linearizable read before ctx ends.
func (n *Node) Readable(ctx context.Context) error {
	view, err := n.Linearize(ctx)
	if err != nil {
		return fmt.Errorf("no linearizable read: %w", err)
	}
	view.Release()
	return nil
}

// AtRevision waits for a view of at least the given revision. The caller releases it.
func (n *Node) AtRevision(ctx context.Context, revision int64) (*View, error) {
	return n.at(ctx, &n.revisions, uint64(max(0, revision)))
}

// AtLeaseSequence waits for a view of at least the given lease sequence. The caller releases it.
func (n *Node) AtLeaseSequence(ctx context.Context, sequence uint64) (*View, error) {
	return n.at(ctx, &n.leases, sequence)
}

// at waits until the counter number (revision or lease sequence) reaches least, then returns the latest read
// snapshot.
func (n *Node) at(ctx context.Context, number *progress, least uint64) (*View, error) {
	if number.value() < least {
		defer stage.Begin(ctx, stage.Stage{Name: stage.ApplyWait})()
		fetching, cancel := context.WithCancel(ctx)
		defer cancel()
		go n.fetchCommit(fetching)
		if err := number.wait(ctx, least); err != nil {
			return nil, err
		}
	}
	return n.Current()
}

// fetchCommit requests a read index only to learn the leader's commit index sooner: the reply carries it, and
// the leader may otherwise delay announcing it. It has no effect without a leader.
func (n *Node) fetchCommit(ctx context.Context) { _, _ = n.cfg.Raft.ReadIndex(ctx) }

// AwaitCompacted waits until the physical compaction at revision is done.
func (n *Node) AwaitCompacted(ctx context.Context, revision int64) error {
	defer stage.Begin(ctx, stage.Stage{Name: stage.Compaction})()
	n.awaitingCompaction.Add(1)
	defer n.awaitingCompaction.Add(-1)
	return n.compacted.wait(ctx, uint64(max(0, revision)))
}
