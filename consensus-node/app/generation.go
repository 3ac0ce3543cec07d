package app

import (
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/lineage"
)

// ServerOptions returns the options with which the server of the peer URLs accepts the largest requests, and
// refuses callers that belong to another generation of the cluster.
func (n *Node) ServerOptions() []grpc.ServerOption {
	options := lineage.ServerOptions(func() (lineage.ID, bool) {
		state := n.ownState()
		if state == nil || state.GenerationPending() { // a pending generation matches no caller's
			return lineage.ID{}, state != nil
		}
		return lineage.ID{Cluster: n.clusterID, Generation: state.Generation()}, true
	})
	return append(options, grpc.MaxRecvMsgSize(transport.ServerMessageBytes(requestBytesMost)))
}

// generation implements transport.Config.Generation.
func (n *Node) generation() (own, predecessor *uint64) {
	switch state := n.ownState(); {
	case state == nil:
		return nil, nil
	case state.GenerationPending():
		return nil, n.disk.Predecessor
	default:
		return new(state.Generation()), nil
	}
}

// ownState returns the applied state if it lists this member. Until then a joining member may be replaying
// earlier generations.
func (n *Node) ownState() *apply.View {
	if state := n.views.State(); state != nil {
		if _, listed := state.Members.Get(n.memberID); listed {
			return state
		}
	}
	return nil
}
