package edge

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/grpcserver"
)

// streamed is one method of etcd's API that answers one request with a stream. The messages pass through as they are, each
// when the client has taken the one before: what lies here is one message, and gRPC's windows.
type streamed struct {
	method   consensusv1.Method
	classify func(request []byte, table *routing.Table) routing.Class
	// prepare, if set, completes the call before it is made and gives the endpoints to ask; otherwise those of its class are.
	prepare func(ctx context.Context, e *Edge, call *calls.Call) (func(*routing.Table) []string, error)
	// patience is how long the client may take nothing; 0: for ever.
	patience time.Duration
}

// snapshotPatience is longer than that of the node, so that its reason is the one that is told.
const snapshotPatience = 2 * time.Minute

func streams() []streamed {
	return []streamed{
		{method: consensusv1.Method_METHOD_RANGE_STREAM, classify: classifyRange},
		{
			method:   consensusv1.Method_METHOD_SNAPSHOT,
			classify: anyMember, prepare: spareLeader, patience: snapshotPatience,
		},
	}
}

func anyMember([]byte, *routing.Table) routing.Class { return routing.Serializable }

// spareLeader has a call answered by a follower that holds everything acknowledged before it, or by the leader where there is none.
// Without a leader any member answers with what it has: then a snapshot is wanted most. A proxy's own node answers alone, for
// whoever asks it means this member.
func spareLeader(ctx context.Context, e *Edge, call *calls.Call) (func(*routing.Table) []string, error) {
	if own := e.config.Topology.Table().Own; own != "" {
		return func(*routing.Table) []string { return []string{own} }, nil
	}
	if e.config.Topology.Table().HasLeader() {
		revision, err := e.fence(ctx, call.RequireLeader)
		switch {
		case err == nil:
			call.MinRevision = max(call.MinRevision, revision)
		case ctx.Err() != nil || call.RequireLeader:
			return nil, err
		}
	}
	return (*routing.Table).Spare, nil
}

// fence asks for the revision of everything acknowledged before, or for one member's revision without a quorum.
func (e *Edge) fence(ctx context.Context, requireLeader bool) (int64, error) {
	answer, err := e.orLocal(ctx, &calls.Call{
		Method: consensusv1.Method_METHOD_FENCE, Class: routing.Linearizable, RequireLeader: requireLeader,
	})
	if err != nil {
		return 0, err
	}
	return answer.GetRevision(), nil
}

func (e *Edge) serveStreamed(r streamed, stream grpc.ServerStream) error {
	ctx := stream.Context()
	call := &calls.Call{Method: r.method, RequireLeader: requireLeader(ctx), SpanContext: e.spanContext(ctx)}
	request := &wire.Frame{}
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	if call.RequireLeader && !e.config.Topology.Table().HasLeader() {
		return rpctypes.ErrGRPCNoLeader
	}
	call.Request, call.Class = request.Data, r.classify(request.Data, e.config.Topology.Table())
	if call.Class == routing.Spread {
		call.Class = routing.Linearizable // streams are few
	}
	conn := connectionOf(ctx)
	if call.Class == routing.Serializable && conn != nil {
		call.MinRevision = conn.seen()
	}
	route := func(table *routing.Table) []string { return table.Endpoints(call.Class) }
	if r.prepare != nil {
		var err error
		if route, err = r.prepare(ctx, e, call); err != nil {
			return err
		}
	}
	return e.config.Calls.Stream(ctx, call, route, func(part *consensusv1.StreamPart) error { return e.sendPart(stream, conn, r.patience, part) })
}

// sendPart sends one message. The connection has seen it before it is sent: its client may come again before SendMsg returns.
func (e *Edge) sendPart(stream grpc.ServerStream, conn *connection, patience time.Duration, part *consensusv1.StreamPart) error {
	if conn != nil {
		conn.saw(part.GetRevision())
	}
	send := func() error { return stream.SendMsg(&wire.Frame{Data: part.GetResponse(), Buffers: e.config.Buffers}) }
	if patience == 0 {
		return send()
	}
	return grpcserver.SendWithin(patience, send)
}
