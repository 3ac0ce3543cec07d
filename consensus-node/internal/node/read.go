package node

import (
	"context"
	"fmt"
)

// Linearize gives a view that holds everything acknowledged before the call, by way of a read index. The caller releases
// it.
func (n *Node) Linearize(ctx context.Context) (*View, error) {
	index, err := n.cfg.Raft.ReadIndex(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.applied.wait(ctx, index); err != nil {
		return nil, err
	}
	return n.Current()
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

// AtRevision gives a view of at least the given revision, waiting for it. The caller releases it.
func (n *Node) AtRevision(ctx context.Context, revision int64) (*View, error) {
	return n.at(ctx, &n.revisions, uint64(max(0, revision)))
}

// AtLeaseSequence gives a view of at least the given lease sequence, waiting for it. The caller releases it.
func (n *Node) AtLeaseSequence(ctx context.Context, sequence uint64) (*View, error) {
	return n.at(ctx, &n.leases, sequence)
}

// at gives a view in which a number has been reached.
func (n *Node) at(ctx context.Context, number *progress, least uint64) (*View, error) {
	if number.value() < least {
		hurried, cancel := context.WithCancel(ctx)
		defer cancel()
		go n.hurry(hurried)
		if err := number.wait(ctx, least); err != nil {
			return nil, err
		}
	}
	return n.Current()
}

// hurry asks for a read index, which brings the leader's commit index along: a leader may tell it late. Without a leader nothing comes of it.
func (n *Node) hurry(ctx context.Context) { _, _ = n.cfg.Raft.ReadIndex(ctx) }

// AwaitCompacted waits until the physical part of the compaction at revision is done.
func (n *Node) AwaitCompacted(ctx context.Context, revision int64) error {
	return n.compacted.wait(ctx, uint64(max(0, revision)))
}
