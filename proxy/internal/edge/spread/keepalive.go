package spread

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// KeepAlives is a grpc.StreamServerInterceptor that registers LeaseKeepAlive streams.
func (s *Spreader) KeepAlives(
	impl any, under grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	if info.FullMethod != pb.Lease_LeaseKeepAlive_FullMethodName {
		return handler(impl, under)
	}
	ctx, cancel := context.WithCancelCause(under.Context())
	defer cancel(nil)
	stream := &keepAlive{ServerStream: under, ctx: ctx, cancel: cancel, ttlLeast: s.duration(ttlLeast)}
	defer s.Add(KeepAlive, stream)()
	err := handler(impl, stream)
	if err != nil && errors.Is(context.Cause(ctx), errMoved) {
		return errMoved
	}
	return err
}

// keepAlive is a Stream that can move if its leases easily outlast a pause in their renewals.
type keepAlive struct {
	grpc.ServerStream
	ctx      context.Context
	cancel   context.CancelCauseFunc
	ttlLeast time.Duration
	// renewed is set by the first renewal, and short by one for less than ttlLeast.
	renewed, short atomic.Bool
}

func (k *keepAlive) Context() context.Context { return k.ctx }

func (k *keepAlive) SendMsg(response any) error {
	const ttlField protowire.Number = 3
	if ttlS := int64(wire.PeekVarint(response.(*wire.Frame).Data, ttlField)); ttlS > 0 {
		if float64(ttlS) < k.ttlLeast.Seconds() {
			k.short.Store(true)
		}
		k.renewed.Store(true)
	}
	return k.ServerStream.SendMsg(response)
}

func (k *keepAlive) Move(_ int64, leave func() error) bool {
	if !k.renewed.Load() || k.short.Load() {
		return false
	}
	k.cancel(leave())
	return true
}
