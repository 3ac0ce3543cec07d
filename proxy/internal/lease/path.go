package lease

import (
	"context"
	"math"

	"google.golang.org/grpc"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// hop is the kind of process that a path dials.
type hop uint8

const (
	// hopNone dials the target itself.
	hopNone hop = iota
	// hopNode dials a consensus node, which uses a connection that the target opened.
	hopNode
)

// path is one way to an instance.
type path struct {
	hop     hop
	address string
}

// keepAlives opens a keepalive stream.
func (p path) keepAlives(ctx context.Context, pool *cluster.Pool) (leasev1.Keeper_KeepAlivesClient, error) {
	conn, err := pool.Get(p.address)
	if err != nil {
		return nil, err
	}
	call := leasev1.NewKeeperClient(conn).KeepAlives
	if p.hop == hopNode {
		call = leasev1.NewForwarderClient(conn).KeepAlives
	}
	return call(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
}

// remaining sends a request for remaining TTLs. One without leases probes the path.
func (p path) remaining(
	ctx context.Context, pool *cluster.Pool, request *leasev1.RemainingRequest,
) (*leasev1.RemainingResponse, error) {
	conn, err := pool.Get(p.address)
	if err != nil {
		return nil, err
	}
	call := leasev1.NewKeeperClient(conn).Remaining
	if p.hop == hopNode {
		call = leasev1.NewForwarderClient(conn).Remaining
	}
	return call(ctx, request)
}

// remainingRequest returns a request to the instance.
func (i instance) remainingRequest(leases ...int64) *leasev1.RemainingRequest {
	return &leasev1.RemainingRequest{Leases: leases, Instance: i.name, Incarnation: i.incarnation}
}
