package edge

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/observe/audit"
)

// streamDescriber is like describer, but may ask the cluster.
type streamDescriber = func(context.Context, *calls.Call) error

// streamed returns the handler of a server-streaming method of etcd's API. Messages pass through unchanged, each
// once the client has taken the previous one, so the proxy buffers only one message plus gRPC's
// flow control windows. A client may pause for as long as the node allows.
func (e *Edge) streamed(id consensusv1.Method, describe streamDescriber) grpc.StreamHandler {
	return func(_ any, stream grpc.ServerStream) error { return e.serveStreamed(stream, id, describe) }
}

func describeRangeStream(_ context.Context, call *calls.Call) error {
	call.Class, call.Work = routing.Linearizable, routing.Range
	if wire.RangeSerializable(call.Request) {
		call.Class = routing.Serializable
	}
	return nil
}

// describeSnapshot makes a snapshot a linearizable read unless a barrier shows that there is no quorum. Then any
// member serves its current state, because that is when a snapshot is needed most.
func (e *Edge) describeSnapshot(ctx context.Context, call *calls.Call) error {
	call.Class, call.Work = routing.Linearizable, routing.Snapshot
	barrier := calls.Barrier(routing.Barrier)
	barrier.RequireLeader = call.RequireLeader
	switch answer, err := e.config.Calls.DoWithQuorum(ctx, barrier); {
	case err == nil:
		call.MinRevision = answer.GetRevision()
	case errors.Is(err, calls.ErrQuorumLost), errors.Is(err, rpctypes.ErrGRPCCorrupt): // members that differ have no quorum either
		call.Class = routing.Serializable
	case ctx.Err() != nil || call.RequireLeader:
		return err
	case !e.config.Gate.IsOpen(): // the member explains why it sends nothing
		call.Class = routing.Serializable
	}
	return nil
}

func (e *Edge) serveStreamed(stream grpc.ServerStream, id consensusv1.Method, describe streamDescriber) (err error) {
	ctx := stream.Context()
	request := &wire.Frame{}
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	call := &recordOf(ctx).x.call
	*call = calls.Call{
		Method: id, Request: request.Data, RequireLeader: requireLeader(ctx), SpanContext: recordOf(ctx).encodedSpan(),
	}
	m := api.MethodByID(id)
	entry := audit.Call{Method: m, Request: request.Data, User: e.userBefore(ctx, m)}
	defer func() {
		entry.Err = err
		e.audit(ctx, &entry)
	}()
	if own, ok := stream.(*counted); ok {
		own.key, _ = rangeOf(call, nil)
	}
	if err := describe(ctx, call); err != nil {
		return err
	}
	conn := e.identify(ctx, call)
	if err := e.passGate(ctx, conn, call); err != nil {
		return err
	}
	if call.RequireLeader && !e.config.Topology.Table().HasLeader() {
		return rpctypes.ErrGRPCNoLeader
	}
	call.Client = e.clientOf(ctx, call.Credentials)
	if id == consensusv1.Method_METHOD_RANGE_STREAM {
		return e.sendPages(ctx, stream, conn, call)
	}
	return e.config.Calls.Stream(ctx, call, func(part *consensusv1.StreamPart) error { return e.sendPart(stream, conn, part) })
}

// sendPages serves a RangeStream.
func (e *Edge) sendPages(ctx context.Context, stream grpc.ServerStream, conn *connection, call *calls.Call) error {
	unsent.Uncompressed(ctx)
	return e.readAtLeast(ctx, call, e.catchUpTo(call, conn), func(ctx context.Context, begin func() bool) error {
		return e.config.Fetcher.Pages(ctx, call, ReaderOf(ctx), func(frame *wire.Frame, revision int64) error {
			if begin() {
				return e.sendFrame(stream, conn, frame, revision)
			}
			if frame.Pooled != nil {
				frame.Pooled.Free()
			}
			return context.Canceled
		})
	})
}

// sendPart sends a part that is not charged to the memory budget.
func (e *Edge) sendPart(stream grpc.ServerStream, conn *connection, part *consensusv1.StreamPart) error {
	return e.sendFrame(stream, conn, &wire.Frame{Data: part.GetResponse()}, part.GetRevision())
}

// sendFrame sends one message. It records the revision as seen first, because the client may send
// its next request before SendMsg returns.
func (e *Edge) sendFrame(stream grpc.ServerStream, conn *connection, frame *wire.Frame, revision int64) error {
	if conn != nil {
		conn.saw(revision)
	}
	frame.Buffers = e.config.Buffers
	return stream.SendMsg(frame)
}
