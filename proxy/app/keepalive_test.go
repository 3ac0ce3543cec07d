package app_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// A client that repeats the keepalives of an owner which does not renew them yet is heard further on. Each request is answered in the end, by a
// renewal that began after it came.
func TestRepeatedKeepAlivesHoldUpNobody(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		const repeated = 1<<16 + 100 // more than a stream may have in flight
		r.addNodes(1)
		l1, _, _ := r.addLeaseServer("l1")
		r.addLeaseServer("l2")
		r.ready()
		names := []string{"l1", "l2"}
		mine, other := leasesOf("l1", names, 1)[0], leasesOf("l2", names, 1)[0]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream, err := pb.NewLeaseClient(r.client).LeaseKeepAlive(ctx)
		require.NoError(t, err)
		keep := func(id int64) { require.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: id})) }

		var renewals atomic.Int64
		var released atomic.Bool
		begun := make(chan struct{})
		begin := sync.OnceFunc(func() { close(begun) })
		l1.on(func(int64) *leasev1.KeepAliveAnswer { // it always answers: a silent one is asked on another way
			if !released.Load() {
				begin()
				return &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_UNAVAILABLE}
			}
			return &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_RENEWED, TtlS: renewals.Add(1)}
		})
		keep(mine)
		<-begun
		for range repeated {
			keep(mine)
		}
		keep(other)
		response, err := stream.Recv()
		require.NoError(t, err, "the stream is read no further")
		require.Equal(t, other, response.ID)

		released.Store(true)
		for i := range 1 + repeated {
			response, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, mine, response.ID)
			require.EqualValues(t, min(i+1, 2), response.TTL, "all that came meanwhile share the second renewal")
		}
		require.NoError(t, stream.CloseSend())
		_, err = stream.Recv()
		require.Error(t, err)
		require.NoError(t, ctx.Err(), "it ends when all is answered")
	})
}

// An owner that renews nothing for a while, as one that is paused, holds up none of the leases that others own, however many it has.
func TestManyLeasesHoldUpNobody(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		l1, _, _ := r.addLeaseServer("l1")
		r.addLeaseServer("l2")
		r.ready()
		names := []string{"l1", "l2"}
		l1.on(func(int64) *leasev1.KeepAliveAnswer {
			return &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_UNAVAILABLE}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		stream, err := pb.NewLeaseClient(r.client).LeaseKeepAlive(ctx)
		require.NoError(t, err)
		other := leasesOf("l2", names, 1)[0]
		for _, id := range append(leasesOf("l1", names, 2000), other) {
			require.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: id}))
		}
		response, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, other, response.ID)
	})
}
