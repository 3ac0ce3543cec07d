package locks

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
)

// Register adds the Lock and Election services to a server.
func Register(registrar grpc.ServiceRegistrar, api API) {
	v3lockpb.RegisterLockServer(registrar, locks{api: api})
	v3electionpb.RegisterElectionServer(registrar, elections{api: api})
}

type locks struct {
	v3lockpb.UnsafeLockServer // a method without an implementation fails to compile
	api                       API
}

// Lock waits until the lease holds the lock. It fails if the waiter's key has gone in the meantime.
func (l locks) Lock(ctx context.Context, request *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	return withSession(ctx, l.api, request.GetLease(), func(session *concurrency.Session) (*v3lockpb.LockResponse, error) {
		mutex := concurrency.NewMutex(session, string(request.GetName()))
		if err := mutex.Lock(ctx); err != nil {
			return nil, err
		}
		return &v3lockpb.LockResponse{Header: mutex.Header(), Key: []byte(mutex.Key())}, nil
	})
}

// Unlock deletes the given key, whatever it is.
func (l locks) Unlock(ctx context.Context, request *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	return withClient(ctx, l.api, func(client *clientv3.Client) (*v3lockpb.UnlockResponse, error) {
		deleted, err := client.Delete(ctx, string(request.GetKey()))
		if err != nil {
			return nil, err
		}
		return &v3lockpb.UnlockResponse{Header: deleted.Header}, nil
	})
}
