package harness

import (
	"context"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// GrantAnywhere grants a lease that any lease-service may own. Most get a random ID, because a generated one belongs
// to a standalone leader.
func GrantAnywhere(ctx context.Context, client *clientv3.Client, ttlS int64) (*clientv3.LeaseGrantResponse, error) {
	request := &pb.LeaseGrantRequest{TTL: ttlS}
	if rand.IntN(8) > 0 {
		request.ID = rand.Int64N(1<<62) + 1
	}
	granted, err := clientv3.RetryLeaseClient(client).LeaseGrant(ctx, request, grpc.WaitForReady(true))
	if err != nil {
		return nil, clientv3.ContextError(ctx, err)
	}
	return &clientv3.LeaseGrantResponse{
		ResponseHeader: granted.GetHeader(), ID: clientv3.LeaseID(granted.GetID()), TTL: granted.GetTTL(),
	}, nil
}
