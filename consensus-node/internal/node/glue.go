package node

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// loader reads a store for apply.Restore.
type loader struct {
	Reader
	store Store
}

func (l loader) Rows(bucket string, fn func(key, value []byte) error) error {
	return l.store.ForEach(bucket, fn)
}

// RestoreMachine loads the replicated state from a store.
func RestoreMachine(s Store) (*apply.Machine, error) {
	reader, err := s.Reader()
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	return apply.Restore(loader{Reader: reader, store: s})
}

// DecodeConfChange decodes a membership change of either version.
func DecodeConfChange(entry *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	if entry.GetType() == raftpb.EntryConfChange {
		cc := &raftpb.ConfChange{}
		err := proto.Unmarshal(entry.GetData(), cc)
		return cc.AsV2(), err
	}
	cc := &raftpb.ConfChangeV2{}
	return cc, proto.Unmarshal(entry.GetData(), cc)
}

// RingState returns the state of view that the change feed announces.
func RingState(view *apply.View) outbox.State {
	return outbox.State{
		Head: view.KV.Revision(), Compact: max(0, view.KV.CompactRevision()), LeaseSequence: view.Leases.Sequence(),
		AuthVersion: uint64(view.Auth.Version()),
	}
}

// DBSnapshot opens a consistent database snapshot.
func (n *Node) DBSnapshot(ctx context.Context) (raftnode.DBSnapshot, error) {
	return n.cfg.Store.DBSnapshot(ctx)
}

// Durable returns the database's fsynced consistent index.
func (n *Node) Durable() uint64 { return n.cfg.Store.Durable() }

// InstallSnapshot replaces the whole state with a received snapshot. Existing views keep the old file open
// until they are released, and the change feed announces a reset to its subscribers.
func (n *Node) InstallSnapshot(_ context.Context, _ *raftpb.SnapshotMetadata, path string) (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	defer func() { n.broken = err != nil }()
	n.cfg.Observer.Installing(true)
	defer n.cfg.Observer.Installing(false)
	if err := n.cfg.Store.Install(path); err != nil {
		return err
	}
	machine, err := RestoreMachine(n.cfg.Store)
	if err != nil {
		return err
	}
	if err := n.adopt(machine); err != nil { //nolint:contextcheck // the machine's hooks outlive this call
		return err
	}
	view := machine.View()
	n.cfg.Ring.Reset(RingState(view))
	n.advance(view)
	n.cfg.Waiting.Jumped(view.Index)
	n.cfg.Waiting.Applied(view.Term)
	if n.cfg.Changed != nil {
		n.cfg.Changed()
	}
	await.Notify(n.compact)
	return nil
}
