package autodefrag

import (
	"context"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Local is the [Member] of a running node.
type Local struct {
	ClusterID, MemberID uint64
	// RequestBytesMax is the size of the largest write.
	RequestBytesMax int64

	Node   *node.Node
	Views  *node.Views
	Raft   *raftnode.Node
	Store  *store.Store
	Disk   *space.Monitor
	Guard  *writeguard.Guard
	Client peers.Client
}

// Storage implements [Member].
func (m Local) Storage() Storage {
	const noQuota = -1
	return Storage{
		Size: m.Store.Size(), InUse: m.Store.SizeInUse(), Damaged: m.Store.Damage() != nil,
		Urgent: m.Disk.State().Low || !m.Guard.Usage().Recovered(noQuota, m.RequestBytesMax),
	}
}

// State implements [Member].
func (m Local) State(ctx context.Context) *peerv1.StorageState {
	ctx, cancel := m.Client.Within(ctx, peers.QueryTimeout/2) // leave time to answer the caller
	defer cancel()
	current := m.Node.Readable(ctx) == nil
	return &peerv1.StorageState{
		ClusterId: m.ClusterID, MemberId: m.MemberID, Claimed: m.Store.Defragmenting(),
		Faulty: m.Raft.Fault() != nil, Current: current, Leader: m.Raft.Status().Leader == m.MemberID,
	}
}

// Members implements [Member].
func (m Local) Members() []member.Member { return m.Views.Members().Members() }

// Ask implements [Member].
func (m Local) Ask(ctx context.Context, other member.Member) (*peerv1.StorageState, error) {
	return m.Client.StorageState(ctx, other)
}

// Defragment implements [Member].
func (m Local) Defragment(ctx context.Context) error {
	release, err := m.Disk.ClaimCopy(m.Store.CopySize())
	if err != nil {
		return err
	}
	defer release()
	return m.Store.Defragment(ctx)
}
