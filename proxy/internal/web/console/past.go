package console

import (
	"context"
	"errors"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// past returns the cluster for one request's use of package history. It limits the wait for each
// response, and leaves retries to the user.
func (c console) past() *history.Cluster {
	once := func(ctx context.Context, _ string, attempt func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		err := attempt(ctx)
		if err != nil && ctx.Err() != nil {
			return status.Errorf(codes.DeadlineExceeded, "the cluster has not answered for %v", requestTimeout)
		}
		return err
	}
	return &history.Cluster{Conn: pastConn{c.Conn, c.Watches}, Retry: once, Reset: func() {}}
}

// pastConn is the connection of package history, which opens one watch on a stream. It counts those
// in Config.Watches.
type pastConn struct {
	grpc.ClientConnInterface
	watches *atomic.Int64
}

func (w pastConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if method == pb.Watch_Watch_FullMethodName {
		w.watches.Add(1)
		context.AfterFunc(ctx, func() { w.watches.Add(-1) })
	}
	// Outgoing metadata replaces that of the user's request, which has the token.
	if own, ok := metadata.FromOutgoingContext(ctx); ok {
		user, _ := metadata.FromIncomingContext(ctx)
		ctx = metadata.NewOutgoingContext(ctx, metadata.Join(user, own))
	}
	return w.ClientConnInterface.NewStream(ctx, desc, method, options...)
}

var errCompacted = status.Error(codes.OutOfRange, "the earlier values were compacted: only a backup has them")

// explainPast turns an error of package history into one for the page.
func explainPast(err error) error {
	switch _, cut := errors.AsType[*history.CutError](err); {
	case cut, errors.Is(err, rpctypes.ErrGRPCCompacted):
		return errCompacted
	case errors.Is(err, history.ErrFuture):
		return invalid("%v", err)
	case errors.Is(err, history.ErrSpool):
		return invalid(`%v; use "holdfast undo", or give this process a writable TMPDIR`, err)
	}
	return err
}
