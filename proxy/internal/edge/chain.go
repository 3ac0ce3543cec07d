package edge

import (
	"context"
	"runtime"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Chain is the path that every client call takes, over the network or within the process: metrics,
// the call's record, Config.Unary or Config.Stream, and then the method's handler. It is a
// grpc.ServiceRegistrar; register every client-facing service on it.
type Chain struct {
	edge    *Edge
	servers []grpc.ServiceRegistrar
}

// Chain returns a registrar that puts each service on all the servers, which must use wire.Codec.
func (e *Edge) Chain(servers ...grpc.ServiceRegistrar) *Chain { return &Chain{e, servers} }

// RegisterService wraps the service's handlers in the chain.
func (c *Chain) RegisterService(desc *grpc.ServiceDesc, impl any) {
	wrapped := *desc
	wrapped.Methods, wrapped.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	for i, m := range desc.Methods {
		wrapped.Methods[i].Handler = c.edge.wrapUnary(desc.ServiceName, m)
	}
	for i, s := range desc.Streams {
		wrapped.Streams[i].Handler = c.edge.wrapStream(desc.ServiceName, s)
	}
	for _, server := range c.servers {
		server.RegisterService(&wrapped, impl)
	}
}

// wrapUnary wraps a unary handler in the chain. It looks up the counters and builds the interceptor once, so
// that the chain allocates only the record of a call.
func (e *Edge) wrapUnary(service string, m grpc.MethodDesc) grpc.MethodHandler {
	counts, op := e.config.Metrics.method(service, m.MethodName, "unary"), newOperation(service, m.MethodName, true)
	chain := nest(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		counts.received.Inc()
		e.config.Metrics.unaryCalls.count(ctx)
		e.records.receive(recordOf(ctx), request)
		response, err := next(ctx, request)
		counts.sent.Inc() // etcd counts an error as a message too
		return response, err
	}, e.config.Unary)
	audited := e.config.Audit.Covers(methodNamed(m.MethodName))
	return func(impl any, ctx context.Context, decode func(any) error, ofServer grpc.UnaryServerInterceptor) (any, error) {
		growStack(false)
		counts.started.Inc()
		r := e.records.arrive(ctx, op)
		if audited {
			decode = e.auditingUnread(ctx, m.MethodName, decode)
		}
		response, err := m.Handler(impl, r, decode, nest(ofServer, chain)) //nolint:contextcheck // r wraps ctx
		r.decoded.response, r.responseBytes = response, r.x.Size()
		if r.outer == nil || !e.records.finishWhenEncoded(ctx, r, counts, err) {
			took, exemplar := e.records.finish(r, err)
			counts.handled(took, exemplar, err)
		}
		return response, err
	}
}

// finishWhenEncoded reports whether the JSON gateway has yet to encode the response, and then ends the call's
// record after that. For a long list it takes most of the time.
func (rr *recorder) finishWhenEncoded(ctx context.Context, r *record, counts *methodCounts, err error) bool {
	gateway := exchangeOf(ctx)
	if gateway == nil {
		return false
	}
	r.x.reply.Data = wire.Varints(r.x.reply.Data) // its buffer will have been reused
	handled := stage.Now()
	gateway.WhenEncoded(func() {
		r.Add(stage.Stage{Name: stage.Encode, Start: handled, End: stage.Now(), Inner: r.outer})
		took, exemplar := rr.finish(r, err)
		counts.handled(took, exemplar, err)
	})
	return true
}

// growStack gives a new goroutine the stack that a call needs, while there are few frames to move. It would otherwise
// grow deep inside gRPC's receive. The argument is always false, so only the function's prologue runs.
//
//go:noinline
func growStack(use bool) {
	if use {
		var frame [3 << 10]byte
		runtime.KeepAlive(frame)
	}
}

// nest runs inner within outer. Either may be nil.
func nest(outer, inner grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	if outer == nil {
		return inner
	}
	if inner == nil {
		return outer
	}
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return outer(ctx, request, info, func(ctx context.Context, request any) (any, error) { return inner(ctx, request, info, handler) })
	}
}

func (e *Edge) wrapStream(service string, s grpc.StreamDesc) grpc.StreamHandler {
	kind, op := "server_stream", newOperation(service, s.StreamName, false)
	if s.ClientStreams {
		kind = "bidi_stream"
	}
	counts := e.config.Metrics.method(service, s.StreamName, kind)
	info := &grpc.StreamServerInfo{
		FullMethod: "/" + op.name, IsClientStream: s.ClientStreams, IsServerStream: s.ServerStreams,
	}
	return func(impl any, under grpc.ServerStream) (err error) {
		counts.started.Inc()
		began := time.Now()
		e.config.Metrics.streamCalls.count(under.Context())
		stream := &counted{ServerStream: under, ctx: under.Context(), counts: counts, records: e.records}
		if !s.ClientStreams {
			stream.record = e.records.arrive(stream.ctx, op)
			stream.ctx = stream.record
		} else if stage.From(stream.ctx) != nil { // see streamrecords.go
			stream.ctx = stage.With(stream.ctx, nil)
		}
		if e.config.Stream != nil {
			err = e.config.Stream(impl, stream, info, s.Handler)
		} else {
			err = s.Handler(impl, stream)
		}
		var exemplar trace.TraceID
		if stream.record != nil {
			_, exemplar = e.records.finish(stream.record, err)
		}
		counts.handled(time.Since(began), exemplar, err)
		return err
	}
}
