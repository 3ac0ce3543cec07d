package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// membership is an offline Raft node that only tracks the configuration.
type membership struct{ raw *raft.RawNode }

func newMembership(meta store.Meta) (*membership, error) {
	storage := raft.NewMemoryStorage()
	if meta.Index > 0 {
		err := storage.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(meta.Index), Term: new(meta.Term), ConfState: meta.ConfState,
		}})
		if err != nil {
			return nil, fmt.Errorf("reading the membership: %w", err)
		}
	}
	raw, err := raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, MaxInflightMsgs: 1, MaxSizePerMsg: 1,
		Applied: meta.Index, Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	return &membership{raw: raw}, err
}

// ReadIndex implements node.Raft. It is never called.
func (*membership) ReadIndex(context.Context) (uint64, error) {
	return 0, errors.New("an offline node cannot serve linearizable reads")
}

// ApplyConfChange implements node.Raft.
func (m *membership) ApplyConfChange(cc raftpb.ConfChangeI) (*raftpb.ConfState, error) {
	return raftnode.ApplyConfChange(m.raw, cc)
}
