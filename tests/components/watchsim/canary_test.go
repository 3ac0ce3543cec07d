package watchsim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

// staleMax is how long a watch that requires a leader may miss a write and stay open.
const staleMax = 5 * time.Second

// canary keeps a watch of all keys that requires a leader open at some proxy. The watch must get each write
// or end in time, and may end only during a fault that stops delivery.
func (s *sim) canary(ctx context.Context, rng *rand.Rand) {
	for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		proxy := s.anyProxy(rng)
		if proxy == nil {
			continue
		}
		switch err := s.watchStrictly(ctx, proxy); {
		case err == nil, ctx.Err() != nil, proxy.dead.Load():
		case errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) && s.stopped.Load():
			s.saw("ends for no leader")
		default:
			s.t.Errorf("a watch that requires a leader at %s: %v", proxy.name, err)
			return
		}
	}
}

// watchStrictly returns the error that ends one watch, or nil if it was compacted.
func (s *sim) watchStrictly(ctx context.Context, proxy *proxyProcess) error {
	ctx, cancel := context.WithCancelCause(clientv3.WithRequireLeader(ctx))
	defer cancel(nil)
	conn, err := grpc.NewClient("passthrough:///proxy", grpc.WithContextDialer(proxy.listener.dial), strict.Watches(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	var received atomic.Int64
	received.Store(s.world.head())
	create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), StartRevision: received.Load() + 1, PrevKv: true}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the cause
	s.running.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, 50*time.Millisecond) {
			if next := received.Load() + 1; s.world.age(next) > staleMax {
				cancel(fmt.Errorf("it is open and has missed revision %d for %v", next, staleMax))
			}
		}
	})
	for {
		response, err := stream.Recv()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil, response.Canceled:
			return err
		}
		for _, event := range response.Events {
			received.Store(event.Kv.ModRevision)
		}
	}
}
