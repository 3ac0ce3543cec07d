package edge

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/access"
	"github.com/holdfastdb/holdfast/services/audit"
	"github.com/holdfastdb/holdfast/services/grpcserver"
	"github.com/holdfastdb/holdfast/services/methods"
)

// streamed describes a server-streaming method of etcd's API. Messages pass through unchanged, each
// once the client has taken the previous one, so the proxy buffers only one message plus gRPC's
// flow control windows.
type streamed struct {
	method   consensusv1.Method
	classify func(request []byte, table *routing.Table) routing.Class
	// prepare, if set, completes the call before it is sent and returns a function that selects its
	// endpoints. Otherwise the endpoints of the call's class are used.
	prepare func(ctx context.Context, e *Edge, call *calls.Call) (func(*routing.Table) []string, error)
	// sendTimeout is the timeout for a client that stops reading. 0 means no timeout.
	sendTimeout time.Duration
}

// snapshotSendTimeout is longer than the node's timeout, so that the client gets the node's error.
const snapshotSendTimeout = 2 * time.Minute

func streams() []streamed {
	return []streamed{
		{method: consensusv1.Method_METHOD_RANGE_STREAM, classify: classifyRange},
		{
			method:   consensusv1.Method_METHOD_SNAPSHOT,
			classify: anyMember, prepare: spareLeader, sendTimeout: snapshotSendTimeout,
		},
	}
}

func anyMember([]byte, *routing.Table) routing.Class { return routing.Serializable }

// spareLeader routes a call to a follower that has every write acknowledged before the call, or to
// the leader if there is no follower. Without a leader, any member serves its current state,
// because that is when a snapshot is needed most. A proxy with a local node uses only that node,
// since the client is addressing this member.
func spareLeader(ctx context.Context, e *Edge, call *calls.Call) (func(*routing.Table) []string, error) {
	if own := e.config.Topology.Table().Own; own != "" {
		return func(*routing.Table) []string { return []string{own} }, nil
	}
	if e.config.Topology.Table().HasLeader() {
		revision, err := e.barrier(ctx, call.RequireLeader)
		switch {
		case err == nil:
			call.MinRevision = max(call.MinRevision, revision)
		case ctx.Err() != nil || call.RequireLeader:
			return nil, err
		}
	}
	return (*routing.Table).Spare, nil
}

// barrier returns a revision that covers all writes acknowledged so far or, without a quorum, one
// member's revision.
func (e *Edge) barrier(ctx context.Context, requireLeader bool) (int64, error) {
	answer, err := e.orLocal(ctx, &calls.Call{
		Method: consensusv1.Method_METHOD_FENCE, Class: routing.Linearizable, RequireLeader: requireLeader, Credentials: access.Internal(),
	})
	if err != nil {
		return 0, err
	}
	return answer.GetRevision(), nil
}

func (e *Edge) serveStreamed(r streamed, stream grpc.ServerStream) (err error) {
	ctx := stream.Context()
	call := &calls.Call{Method: r.method, RequireLeader: requireLeader(ctx), SpanContext: e.spanContext(ctx)}
	request := &wire.Frame{}
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	m := methods.ByID(r.method)
	entry := audit.Call{Method: m, Request: request.Data, User: e.userBefore(ctx, m)}
	defer func() {
		entry.Err = err
		e.audit(ctx, &entry)
	}()
	if call.RequireLeader && !e.config.Topology.Table().HasLeader() {
		return rpctypes.ErrGRPCNoLeader
	}
	call.Request, call.Class = request.Data, r.classify(request.Data, e.config.Topology.Table())
	if own, ok := stream.(*counted); ok {
		own.key, _ = rangeOf(call)
	}
	if call.Class == routing.Spread {
		call.Class = routing.Linearizable // streams are too rare to need load balancing
	}
	conn := connectionOf(ctx)
	call.Credentials = credentialsOf(ctx, conn)
	call.Client = e.clientOf(ctx, call.Credentials)
	if call.Class == routing.Serializable && conn != nil {
		call.MinRevision = conn.seen()
	}
	route := func(table *routing.Table) []string { return table.Endpoints(call.Class) }
	if r.prepare != nil {
		if route, err = r.prepare(ctx, e, call); err != nil {
			return err
		}
	}
	return e.config.Calls.Stream(ctx, call, route, func(part *consensusv1.StreamPart) error { return e.sendPart(stream, conn, r.sendTimeout, part) })
}

// sendPart sends one message. It records the revision as seen first, because the client may send
// its next request before SendMsg returns.
func (e *Edge) sendPart(stream grpc.ServerStream, conn *connection, sendTimeout time.Duration, part *consensusv1.StreamPart) error {
	if conn != nil {
		conn.saw(part.GetRevision())
	}
	send := func() error { return stream.SendMsg(&wire.Frame{Data: part.GetResponse(), Buffers: e.config.Buffers}) }
	if sendTimeout == 0 {
		return send()
	}
	return grpcserver.SendWithin(sendTimeout, send)
}
