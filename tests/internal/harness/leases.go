package harness

import (
	"context"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// GrantAnywhere grants a lease with a random ID, so that any lease-service may own it. A generated ID would belong
// to the client's member.
func GrantAnywhere(ctx context.Context, client *clientv3.Client, ttlS int64) (*clientv3.LeaseGrantResponse, error) {
	request := &pb.LeaseGrantRequest{ID: rand.Int64N(1<<62) + 1, TTL: ttlS}
	granted, err := clientv3.RetryLeaseClient(client).LeaseGrant(ctx, request, grpc.WaitForReady(true))
	if err != nil {
		return nil, clientv3.ContextError(ctx, err)
	}
	return &clientv3.LeaseGrantResponse{
		ResponseHeader: granted.GetHeader(), ID: clientv3.LeaseID(granted.GetID()), TTL: granted.GetTTL(),
	}, nil
}
