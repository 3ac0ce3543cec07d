package edge

import (
	"context"
	"net/netip"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // registers the compressor that clients use
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/proxy/internal/fetch"
	"github.com/holdfastdb/holdfast/proxy/internal/lease"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/report/spans"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Config holds the dependencies of an Edge.
type Config struct {
	Calls    *calls.Client
	Fetcher  *fetch.Fetcher
	Watches  *fanout.Server
	Leases   *lease.Service
	Rights   *rights.Authorizer
	Topology *topology.Follower
	Metrics  *Metrics
	// Gate holds back calls until the proxy has joined its cluster.
	Gate *startgate.Gate
	// Freshness ends the watch streams that require a leader.
	Freshness *freshness.Checker
	// Writes admits writes of keys; its capacity should be WriteCapacity.
	Writes *memory.Queue
	// Audit and Usage may be nil.
	Audit *audit.Log
	Usage *usage.Recorder
	// Forwarders are the networks whose x-forwarded-for header names the client, for Audit and Usage.
	Forwarders []netip.Prefix
	// Slow, if not nil, logs slow unary calls. SlowAfter is its threshold.
	Slow      *logging.SlowLog
	SlowAfter time.Duration
	// Name is the proxy's name in the stages of calls, and TraceKeys how much of a key spans show.
	Name      string
	TraceKeys spans.Keys
	// Buffers receives the buffers of large responses once they are sent. If nil, they are left to
	// the garbage collector.
	Buffers *codec.Pool
	// Tracer creates the server spans. If nil, tracing is disabled.
	Tracer trace.Tracer
	Roots  RootSampler        // may be nil
	Others spans.OtherTracers // may be nil
	// Written is fanout.HubsConfig.Written.
	Written *stage.Timeline
	// Unary and Stream, if not nil, intercept every call before it is routed; see Chain. The request
	// of a unary call of etcd's API is a *Request.
	Unary  grpc.UnaryServerInterceptor
	Stream grpc.StreamServerInterceptor
}

// Edge registers etcd's services.
type Edge struct {
	config  Config
	records *recorder
	// acknowledged is the highest revision that any client has got from a write, a linearizable read or a watch.
	acknowledged await.Highest[int64]
	// compacted is the highest revision of a compaction that has succeeded through this proxy.
	compacted await.Highest[int64]
}

// New returns an Edge.
func New(config Config) *Edge {
	e := &Edge{config: config}
	e.records = &recorder{config: &e.config, kept: newKeptLimits(config.Tracer)}
	if e.records.kept != nil && config.Written != nil {
		config.Watches.TraceLate(lateTracer{e.records}, config.SlowAfter)
	}
	return e
}

// Register adds each method of etcd's API that has a route to the chain. The others get gRPC's own
// Unimplemented.
func (e *Edge) Register(chain *Chain) {
	routes, streams := e.routes(), e.streams()
	services := map[string]*grpc.ServiceDesc{}
	for m := range api.Methods() {
		desc := services[m.Service]
		if desc == nil {
			desc = &grpc.ServiceDesc{ServiceName: m.Service, HandlerType: (*any)(nil), Metadata: "rpc.proto"}
		}
		if r, ok := routes[m.Name]; ok {
			desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: m.Name, Handler: e.unary(m, r)})
		} else if handler, ok := streams[m.Name]; ok {
			desc.Streams = append(desc.Streams, grpc.StreamDesc{
				StreamName: m.Name, ClientStreams: m.ClientStreams, ServerStreams: m.ServerStreams, Handler: handler,
			})
		} else {
			continue
		}
		services[m.Service] = desc
	}
	for _, desc := range services {
		chain.RegisterService(desc, e)
	}
}

// Request is an encoded unary request. It also holds the call's other state and, later, its response.
// It is part of the call's record, so that a call takes one allocation.
type Request struct {
	wire.Frame
	call calls.Call
	// reply is the response. Its data is valid until the frame is sent.
	reply fetch.Reply
}

// unary returns the handler of one method.
func (e *Edge) unary(m api.Method, r route) grpc.MethodHandler {
	if r.serve == nil {
		r.serve = e.answer(e.config.Calls.Do)
	}
	r.serve = e.gated(r.serve)
	info := &grpc.UnaryServerInfo{Server: e, FullMethod: m.FullName()}
	handle := func(ctx context.Context, request any) (any, error) {
		x := request.(*Request)
		x.call = calls.Call{
			Method: m.ID, Request: x.Data, RequireLeader: requireLeader(ctx), SpanContext: recordOf(ctx).encodedSpan(),
		}
		r.describe(&x.call, e.config.Topology.Table())
		var err error
		if e.config.Audit == nil {
			err = r.serve(ctx, x, e.identify(ctx, &x.call))
		} else {
			err = e.audited(ctx, m, x, r.serve)
		}
		if err != nil {
			return nil, err
		}
		if x.call.Class == routing.Write || x.call.Class == routing.Linearizable {
			e.acknowledge(x.reply.Revision)
		}
		return &x.Frame, nil
	}
	return func(_ any, ctx context.Context, decode func(any) error, chain grpc.UnaryServerInterceptor) (any, error) {
		x := &recordOf(ctx).x
		if err := decode(&x.Frame); err != nil {
			return nil, err
		}
		x.call.Request = x.Data
		return chain(ctx, x, info, handle)
	}
}

// identify adds what depends on the client to a call, and returns the client's connection, which may be nil. A
// serializable read is served at or after the highest revision that the connection has seen, except a snapshot: an old one
// is better than none.
func (e *Edge) identify(ctx context.Context, call *calls.Call) *connection {
	conn := connectionOf(ctx)
	call.Credentials = credentialsOf(ctx, conn)
	if call.Class == routing.Serializable && call.Work != routing.Snapshot && conn != nil {
		call.MinRevision = conn.seen()
	}
	return conn
}

// withLeader returns the handler of a bidirectional stream. If the client requires a leader, serve gets the
// channel from lost, which is closed when the stream must end; otherwise it gets nil.
func (e *Edge) withLeader(serve func(grpc.ServerStream, <-chan struct{}) error, lost func(context.Context) <-chan struct{}) grpc.StreamHandler {
	return func(_ any, stream grpc.ServerStream) error {
		if err := e.AwaitJoined(stream.Context()); err != nil {
			return err
		}
		if !requireLeader(stream.Context()) {
			return serve(stream, nil)
		}
		return e.serve(stream, serve, lost(stream.Context()))
	}
}

func (e *Edge) serve(stream grpc.ServerStream, serve func(grpc.ServerStream, <-chan struct{}) error, lost <-chan struct{}) error {
	for {
		table, changed := e.config.Topology.Changed()
		if table.HasLeader() {
			return serve(stream, lost)
		}
		// Wait for a leader, because clientv3 abandons a watch on "no leader". An etcd member that
		// has just started serves no requests until it knows the leader, and this proxy may have
		// started together with the whole cluster.
		select {
		case <-changed:
		case <-lost:
			return rpctypes.ErrGRPCNoLeader
		case <-stream.Context().Done():
			return status.FromContextError(stream.Context().Err()).Err()
		}
	}
}

// watch serves a Watch stream. The revisions that it sends count as seen by this connection.
func (e *Edge) watch(stream grpc.ServerStream, lost <-chan struct{}) (err error) {
	ctx := stream.Context()
	unsent.Uncompressed(ctx)
	if e.config.Tracer != nil && recordOf(ctx) == nil { // the watch of a lock is a stage of that call
		creations := &watchCreations{ServerStream: stream, records: e.records}
		defer func() { creations.end(err) }()
		stream = creations
	}
	raise := raiseOf(ctx)
	sending := func(revision int64) int64 {
		e.acknowledge(revision)
		return raise(revision)
	}
	return e.config.Watches.Serve(stream, lost, sending, func(changed func()) fanout.Guard {
		return e.config.Rights.Open(credentialsOf(ctx, connectionOf(ctx)), changed)
	})
}

// keepAlive serves a LeaseKeepAlive stream. A response header is never older than the revision that
// this connection had seen, or the proxy had acknowledged, at the time of the request.
func (e *Edge) keepAlive(stream grpc.ServerStream, lost <-chan struct{}) error {
	ctx := stream.Context()
	raise := raiseOf(ctx)
	known := func(revision int64) int64 { return max(raise(revision), e.acknowledged.Load()) }
	credentials := credentialsOf(ctx, connectionOf(ctx))
	err := e.config.Leases.KeepAlive(stream, credentials, lost, known, e.records.keepAliveTrace(ctx))
	e.AuditRefusal(ctx, "LeaseKeepAlive", err)
	return err
}

// requireLeader reports whether the client wants to fail immediately if there is no leader.
func requireLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}
