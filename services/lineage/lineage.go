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
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

var (
	// ErrForced is what a service ends with whose cluster was forced anew.
	ErrForced = errors.New("the cluster was made anew with --force-new-cluster, and this process may know changes that were lost: start it again")
	// ErrOther is what streams and calls to a node of another lineage fail with.
	ErrOther = status.Error(codes.Unavailable, "lineage: --force-new-cluster lies between the node and what this process knows")
)

// Guard holds the lineage that was heard first. Its methods may be called from any goroutine.
type Guard struct {
	log    *slog.Logger
	forced chan struct{} // capacity 1

	mu        sync.Mutex
	clusterID uint64 // 0 until a node was heard
	lineage   uint64
}

// NewGuard makes a guard that has heard nobody.
func NewGuard(log *slog.Logger) *Guard { return &Guard{log: log, forced: make(chan struct{}, 1)} }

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

// DialOptions are for one connection. They have the guard hear its topologies before anybody else does, and fail all calls but Join from when
// one was refused until one is admitted. A service in the process of a node needs none: it ends with that node.
func (g *Guard) DialOptions() []grpc.DialOption {
	c := &connection{guard: g}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.call), grpc.WithChainStreamInterceptor(c.open)}
}

// connection is what is known of the node behind one.
type connection struct {
	guard   *Guard
	refused atomic.Bool
}

func (c *connection) call(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if c.refused.Load() {
		return ErrOther
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

func (c *connection) open(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	joins := method == consensusv1.Consensus_Join_FullMethodName
	if !joins && c.refused.Load() {
		return nil, ErrOther
	}
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil || !joins {
		return stream, err
	}
	return &joined{ClientStream: stream, connection: c, endpoint: conn.Target()}, nil
}

// joined is a Join stream.
type joined struct {
	grpc.ClientStream
	*connection
	endpoint string
}

// RecvMsg fails for a topology that the guard does not admit.
func (j *joined) RecvMsg(m any) error {
	if err := j.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	if topology, _ := m.(*consensusv1.Topology); j.guard.admits(topology) {
		j.refused.Store(false)
		return nil
	}
	if !j.refused.Swap(true) {
		j.guard.log.Error("consensus endpoint refused", "endpoint", j.endpoint, "error", ErrOther)
	}
	return ErrOther
}

func (g *Guard) admits(topology *consensusv1.Topology) bool {
	// A node that tells no members has just joined, and goes through the log of earlier lineages.
	if len(topology.GetMembers()) == 0 {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch lineage := topology.GetView().GetLineage(); {
	case g.clusterID == 0:
		g.clusterID, g.lineage = topology.GetClusterId(), lineage
	case g.clusterID != topology.GetClusterId(): // the service refuses it in words of its own
	case lineage < g.lineage:
		return false
	case lineage > g.lineage:
		select {
		case g.forced <- struct{}{}:
		default:
		}
		return false
	}
	return true
}
