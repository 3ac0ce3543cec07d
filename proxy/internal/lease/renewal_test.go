package lease

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// silent is a connection whose calls and streams get no response.
type silent struct{ grpc.ClientConnInterface }

func (silent) Close() error { return nil }

func (silent) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	<-ctx.Done()
	return ctx.Err()
}

func (silent) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return silentStream{ctx: ctx}, nil
}

type silentStream struct {
	grpc.ClientStream
	ctx context.Context //nolint:containedctx // as in gRPC's own
}

func (s silentStream) RecvMsg(any) error {
	<-s.ctx.Done()
	return s.ctx.Err()
}

func (silentStream) SendMsg(any) error { return nil }

// An owner may be alive for the consensus tier but unreachable from this proxy. The client gets an
// error so that it can renew elsewhere. A reachable instance that cannot reach the owner either
// does not help.
func TestAnOwnerOutOfReachEndsTheWait(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		pool := cluster.NewPool(func(address string) (cluster.Conn, error) {
			if address == "near" {
				return silent{}, nil
			}
			return nil, errors.New("no way there")
		})
		follower := topology.New(topology.Config{Log: slog.New(slog.DiscardHandler)})
		follower.ObserveLeaseMembership(&feedv1.View{Epoch: 1, Instances: []*feedv1.Instance{
			{Name: "near", Incarnation: 1, Address: "near"}, {Name: "far", Incarnation: 1, Address: "far"},
		}})
		i := NewInstances(pool, follower, batch.DefaultLimits())
		defer i.Close()
		lease := int64(1)
		for rendezvous.Owner(lease, []string{"near", "far"}) != 1 {
			lease++
		}
		outcomes := make(chan outcome, 1)
		began := time.Now()
		(&renewal{
			instances: i, lease: lease,
			live: func() bool { return true }, done: func(o outcome) { outcomes <- o },
		}).attempt()
		require.ErrorIs(t, (<-outcomes).err, rpctypes.ErrGRPCTimeout)
		took := time.Since(began)
		require.GreaterOrEqual(t, took, 7*time.Second)
		require.Less(t, took, 7*time.Second+time.Duration(silenceMax)+2*retryBackoff.Max, "the last attempt began in time")
	})
}
