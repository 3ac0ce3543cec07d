// Package lineage ends a service whose cluster was forced anew behind its back.
//
// --force-new-cluster keeps the cluster's id and may lose changes that were told already; their revisions are then given to other changes.
// A hub that ran on would tell the lost changes and drop the new ones, a proxy would wait for revisions that it has seen, and a lease-service
// would hold leases that are no more. None of them keeps anything on disk, so the cure is to start again.
//
// Nodes tell their lineage with the topology. A Guard promises that its service hears of nodes of one lineage alone: those of an earlier one,
// which are left of the old cluster, are refused, and one of a later one ends Part with an error.
package lineage

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

var (
	// ErrForced is what a service ends with whose cluster was forced anew.
	ErrForced = errors.New("the cluster was made anew with --force-new-cluster, and this process may know changes that were lost: start it again")
	// ErrEarlier ends the Join stream to a node that is left of a cluster that was forced anew since.
	ErrEarlier = errors.New("lineage: the node is of the time before --force-new-cluster")
)

// Guard holds the lineage that was heard first. Its methods may be called from any goroutine.
type Guard struct {
	forced chan struct{} // capacity 1

	mu        sync.Mutex
	clusterID uint64 // 0 until a node was heard
	lineage   uint64
}

// NewGuard makes a guard that has heard nobody.
func NewGuard() *Guard { return &Guard{forced: make(chan struct{}, 1)} }

// Part fails with ErrForced when a later lineage is heard of.
func (g *Guard) Part() lifecycle.Part {
	return lifecycle.Part{Name: "lineage", Run: func(ctx context.Context) error {
		select {
		case <-g.forced:
			return ErrForced
		case <-ctx.Done():
			return nil
		}
	}}
}

// DialOptions have the guard hear the topologies that come over a connection, before anybody else does. A service in the process of a node
// needs none: it ends with that node.
func (g *Guard) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainStreamInterceptor(g.intercept)}
}

func (g *Guard) intercept(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil || method != consensusv1.Consensus_Join_FullMethodName {
		return stream, err
	}
	return &joined{ClientStream: stream, guard: g}, nil
}

// joined is a Join stream.
type joined struct {
	grpc.ClientStream
	guard *Guard
}

// RecvMsg fails for a topology that the guard does not admit.
func (j *joined) RecvMsg(m any) error {
	if err := j.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	topology, _ := m.(*consensusv1.Topology)
	return j.guard.admit(topology)
}

func (g *Guard) admit(topology *consensusv1.Topology) error {
	// A node that tells no members has just joined, and goes through the log of earlier lineages.
	if len(topology.GetMembers()) == 0 {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch lineage := topology.GetView().GetLineage(); {
	case g.clusterID == 0:
		g.clusterID, g.lineage = topology.GetClusterId(), lineage
	case g.clusterID != topology.GetClusterId(): // the service refuses it in words of its own
	case lineage < g.lineage:
		return ErrEarlier
	case lineage > g.lineage:
		select {
		case g.forced <- struct{}{}:
		default:
		}
		return ErrForced
	}
	return nil
}
