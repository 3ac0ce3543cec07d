// Package locks serves etcd's Lock and Election services. It runs the recipes of clientv3's concurrency
// package against the proxy's own API, with the caller's identity. Its waiters therefore share their
// queues with clients that run those recipes themselves.
//
// Beyond etcd, a campaign checks its key again after waiting, and a waiter whose call is cancelled loses its
// key even while auth is enabled. As in etcd, every error of a recipe has the code Unknown.
package locks

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// API is the proxy's own API.
type API struct {
	Conn grpc.ClientConnInterface
	// OnBehalf returns a context whose values make in-process calls run as the client of ctx, for as long as
	// that client's call lasts.
	OnBehalf func(ctx context.Context) context.Context
	// Admit returns the gRPC error of a call that must not start.
	Admit func(ctx context.Context) error
}

// withClient runs one request with a new in-process etcd client that has the caller's identity.
func withClient[T any](ctx context.Context, api API, run func(*clientv3.Client) (T, error)) (none T, _ error) {
	if err := api.Admit(ctx); err != nil {
		return none, err
	}
	conn := callerConn{conn: api.Conn, values: api.OnBehalf(ctx)}
	client := clientv3.NewCtxClient(context.WithoutCancel(ctx)) // the recipes clean up with this context
	client.KV = clientv3.NewKVFromKVClient(pb.NewKVClient(conn), client)
	client.Watcher = recordedWaits{clientv3.NewWatchFromWatchClient(pb.NewWatchClient(conn), client)}
	client.Lease = unrenewed{grants: pb.NewLeaseClient(conn)}
	defer func() { _ = client.Close() }() // it only reports that its context has ended
	return run(client)
}

// withSession is like withClient, but passes run a concurrency.Session on the lease. Lease 0 stands for a new
// lease of 60 s that is never renewed.
func withSession[T any](ctx context.Context, api API, lease int64, run func(*concurrency.Session) (T, error)) (T, error) {
	return withClient(ctx, api, func(client *clientv3.Client) (none T, _ error) {
		session, err := concurrency.NewSession(client, concurrency.WithLease(clientv3.LeaseID(lease)), concurrency.WithContext(ctx))
		if err != nil {
			return none, err
		}
		return run(session)
	})
}

// recordedWaits records each watch as a stage of the caller's call. A recipe watches the key ahead of its
// own, and cancels the watch when that key has gone.
type recordedWaits struct{ clientv3.Watcher }

func (w recordedWaits) Watch(ctx context.Context, key string, opts ...clientv3.OpOption) clientv3.WatchChan {
	context.AfterFunc(ctx, stage.Begin(ctx, stage.Stage{Name: stage.LockWait, Key: key}))
	return w.Watcher.Watch(ctx, key, opts...)
}

// callerConn makes calls with the identity (the context values) of one client's call.
type callerConn struct {
	conn   grpc.ClientConnInterface
	values context.Context //nolint:containedctx // only its values are used
}

// Invoke ignores cancellation: a lock or campaign can remove its key only if it learns that the key was
// written. The proxy's request timeout still applies.
func (c callerConn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	return c.conn.Invoke(inprocess.WithValues(context.WithoutCancel(ctx), c.values), method, request, response, opts...)
}

func (c callerConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.conn.NewStream(inprocess.WithValues(ctx, c.values), desc, method, opts...)
}

// unrenewed is the part of clientv3.Lease that a session uses, without keepalives: renewing the lease is the
// caller's job.
type unrenewed struct {
	clientv3.Lease
	grants pb.LeaseClient
}

func (u unrenewed) Grant(ctx context.Context, ttlS int64) (*clientv3.LeaseGrantResponse, error) {
	response, err := u.grants.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: ttlS})
	return &clientv3.LeaseGrantResponse{ID: clientv3.LeaseID(response.GetID())}, clientv3.ContextError(ctx, err)
}

func (unrenewed) KeepAlive(context.Context, clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	none := make(chan *clientv3.LeaseKeepAliveResponse)
	close(none)
	return none, nil
}

func (unrenewed) Close() error { return nil }
