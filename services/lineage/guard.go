package lineage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

var (
	// ErrForced is the former name of ErrClusterRecreated.
	//
	// Deprecated: Use ErrClusterRecreated.
	ErrForced = ErrClusterRecreated
	// ErrOther is the former name of ErrOtherGeneration.
	//
	// Deprecated: Use ErrOtherGeneration.
	ErrOther = ErrOtherGeneration
)

// Guard restricts a service to the first cluster generation that it sees; each use of --force-new-cluster
// starts a new generation. It is safe for concurrent use.
//
// Deprecated: A cluster.Client keeps its service to one generation.
type Guard struct {
	log       *slog.Logger
	recreated chan struct{} // capacity 1

	mu         sync.Mutex
	clusterID  uint64 // 0 until the first topology with members
	generation uint64
}

// NewGuard returns a Guard that has not yet seen a generation.
//
// Deprecated: See Guard.
func NewGuard(log *slog.Logger) *Guard { return &Guard{log: log, recreated: make(chan struct{}, 1)} }

// Part returns a lifecycle.Part that fails with ErrClusterRecreated when the Guard sees a later generation.
func (g *Guard) Part() lifecycle.Part {
	return lifecycle.Part{Name: "lineage", Run: func(ctx context.Context) error {
		select {
		case <-g.recreated:
			return ErrClusterRecreated
		case <-ctx.Done():
			return nil
		}
	}}
}

// DialOptions returns the options for one connection to a node. They let the Guard check each topology (the
// node's report on the cluster) before the service receives it. After a topology is rejected, all calls
// except Join fail with ErrOtherGeneration until one is accepted. A service in the same process as its node
// does not need them, because it exits with the node.
func (g *Guard) DialOptions() []grpc.DialOption {
	c := &connection{guard: g}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.call), grpc.WithChainStreamInterceptor(c.open)}
}

// connection records whether the node behind one connection was rejected.
type connection struct {
	guard   *Guard
	refused atomic.Bool
}

func (c *connection) call(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if c.refused.Load() {
		return ErrOtherGeneration
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

func (c *connection) open(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	joins := method == consensusv1.Consensus_Join_FullMethodName
	if !joins && c.refused.Load() {
		return nil, ErrOtherGeneration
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

// RecvMsg returns ErrOtherGeneration for a topology that the Guard rejects.
func (j *joined) RecvMsg(m any) error {
	if err := j.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	if topology, _ := m.(*consensusv1.Topology); j.guard.admits(topology) {
		j.refused.Store(false)
		return nil
	}
	if !j.refused.Swap(true) {
		j.guard.log.Error("not using a consensus node of another cluster generation", "endpoint", j.endpoint, "error", ErrOtherGeneration)
	}
	return ErrOtherGeneration
}

func (g *Guard) admits(topology *consensusv1.Topology) bool {
	// A node that reports no members has just joined and is replaying the log of earlier
	// generations.
	if len(topology.GetMembers()) == 0 {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch generation := topology.GetView().GetLineage(); {
	case g.clusterID == 0:
		g.clusterID, g.generation = topology.GetClusterId(), generation
	case g.clusterID != topology.GetClusterId(): // the service rejects another cluster with its own error
	case generation < g.generation:
		return false
	case generation > g.generation:
		select {
		case g.recreated <- struct{}{}:
		default:
		}
		return false
	}
	return true
}
