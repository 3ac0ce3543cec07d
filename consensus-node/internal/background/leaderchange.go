package background

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// This file reacts to changes of leader, and causes one when the leader stops.

// LeaderChange holds the parts of a node that a change of leader affects.
type LeaderChange struct {
	Raft   *raftnode.Node
	Node   *node.Node
	Packer *propose.Packer
	// Count is called for each election.
	Count func()
	// Election is the election timeout.
	Election time.Duration
	Log      *slog.Logger
}

// Watch counts leader changes and wakes the write queue (the packer), so that writes that wait
// here for the disk are redirected to the new leader.
func (h LeaderChange) Watch(ctx context.Context) error {
	var last raftnode.Leadership
	for {
		now, changed := h.Raft.Leadership()
		if now.Leader != 0 && (now.Leader != last.Leader || now.Term != last.Term) { // a re-election counts too
			h.Count()
		}
		last = now
		h.Packer.Resume()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// MarkCurrent notifies the state machine when it applies changes as they are committed. It applies older ones from the
// start, and from each change of leader, until this member has caught up.
func (h LeaderChange) MarkCurrent(ctx context.Context) error {
	for ctx.Err() == nil {
		leadership, changed := h.Raft.Leadership()
		h.Node.SetCurrent(false)
		if leadership.Leader != 0 {
			if h.Node.Readable(ctx) != nil {
				_ = clock.Pause(ctx, h.Election/10) // the loop ends with ctx
				continue
			}
			h.Node.SetCurrent(true)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// HandOver transfers leadership to another voter, if there is one, before the node stops.
func (h LeaderChange) HandOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.Election)
	defer cancel()
	if err := h.Raft.HandOver(ctx); err != nil {
		h.Log.Info("leadership transfer before shutdown failed", "error", err)
	}
	return nil
}
