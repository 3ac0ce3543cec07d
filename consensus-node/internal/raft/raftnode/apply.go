package raftnode

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/entrytimes"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// applyWork is a MsgStorageApply or a snapshot to install.
type applyWork struct {
	msg          *raftpb.Message
	install      *installWork
	timedEntries []*entrytimes.Entry // of the entries that this node has proposed
}

type installWork struct {
	meta *raftpb.SnapshotMetadata
	path string
	done chan struct{}

	began time.Time
}

// applyLoop drives the Applier. The apply goroutine owns it.
type applyLoop struct {
	n         *Node
	confState *raftpb.ConfState // as of the last applied change
}

// run feeds the state machine until the node stops.
func (a *applyLoop) run() error {
	for {
		select {
		case <-a.n.ctx.Done():
			return nil
		case w := <-a.n.applyQ:
			if err := a.apply(w); err != nil {
				return err
			}
		}
	}
}

// apply processes one work item.
func (a *applyLoop) apply(w applyWork) error {
	if w.install != nil {
		return a.replaceState(w.install)
	}
	for _, entry := range w.timedEntries {
		entry.Applying.Pass(stage.Now())
	}
	return a.applyEntries(w.msg)
}

func (a *applyLoop) applyEntries(m *raftpb.Message) error {
	entries := m.GetEntries()
	last := entries[len(entries)-1]
	if err := a.n.applier.Apply(entries); err != nil {
		return fmt.Errorf("entries %d to %d: %w", entries[0].GetIndex(), last.GetIndex(), err)
	}
	a.noteApplied(last.GetIndex(), last.GetTerm())
	a.n.giveLoop(m.GetResponses())
	return nil
}

func (a *applyLoop) replaceState(w *installWork) error {
	if err := a.n.applier.InstallSnapshot(a.n.ctx, w.meta, w.path); err != nil {
		return fmt.Errorf("install the snapshot of index %d: %w", w.meta.GetIndex(), err)
	}
	a.confState = w.meta.GetConfState()
	a.noteApplied(w.meta.GetIndex(), w.meta.GetTerm())
	a.n.cfg.Logger.Info("snapshot installed", "index", w.meta.GetIndex(), "term", w.meta.GetTerm(), "took", time.Since(w.began).String())
	close(w.done)
	return nil
}

func (a *applyLoop) noteApplied(index, term uint64) {
	a.n.storage.setApplied(index, term, a.confState)
	a.n.status.applied.Store(index)
}

// ApplyConfChange applies a committed membership change to Raft. The Applier calls it from within
// Apply for each change that it accepts, and stores the returned ConfState in the same transaction
// as the entry. Apply must propagate [ErrStopped]. Any other error means that the change is invalid
// for the current membership and has no effect; every member gets the same result.
func (n *Node) ApplyConfChange(cc raftpb.ConfChangeI) (*raftpb.ConfState, error) {
	var cs *raftpb.ConfState
	var refused error
	err := n.do(context.Background(), func() {
		if cs, refused = ApplyConfChange(n.loop.raw, cc); refused == nil {
			n.loop.setMembers(cs)
		}
	})
	if err != nil {
		return nil, err
	}
	if refused != nil {
		return nil, refused
	}
	n.applyLoop.confState = cs
	return cs, nil
}

// ApplyConfChange applies a membership change to a RawNode, which need not belong to a Node. It
// converts Raft's panic on an invalid change into an error, which is safe because Raft panics
// before modifying any state.
func ApplyConfChange(raw *raft.RawNode, cc raftpb.ConfChangeI) (cs *raftpb.ConfState, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case runtime.Error:
			panic(r)
		case error:
			err = fmt.Errorf("membership change refused: %w", r)
		default:
			panic(r)
		}
	}()
	return raw.ApplyConfChange(cc), nil
}
