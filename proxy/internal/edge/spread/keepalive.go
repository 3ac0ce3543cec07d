package spread

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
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
	stream := &keepAlive{ServerStream: under, ctx: ctx, cancel: cancel}
	defer s.Add(KeepAlive, stream)()
	err := handler(impl, stream)
	if err != nil && errors.Is(context.Cause(ctx), errMoved) {
		return errMoved
	}
	return err
}

// keepAlive is a Stream that is always ready to move, because clients repeat an unanswered keepalive.
type keepAlive struct {
	grpc.ServerStream
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (k *keepAlive) Context() context.Context    { return k.ctx }
func (*keepAlive) Prepare(context.Context) error { return nil }
func (k *keepAlive) End(err error)               { k.cancel(err) }
