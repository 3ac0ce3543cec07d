package edge

import (
	"context"
	"runtime"
	"slices"

	"google.golang.org/grpc"
)

// Chain is the path that every client call takes, over the network or within the process: metrics,
// tracing, Config.Unary or Config.Stream, and then the method's handler. It is a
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
// that the chain allocates nothing per call.
func (e *Edge) wrapUnary(service string, m grpc.MethodDesc) grpc.MethodHandler {
	counts, name := e.config.Metrics.method(service, m.MethodName, "unary"), service+"/"+m.MethodName
	chain := nest(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		counts.received.Inc()
		e.config.Metrics.unaryCalls.count(ctx)
		ctx, span := e.span(ctx, name)
		response, err := next(ctx, request)
		counts.sent.Inc() // etcd counts an error as a message too
		end(span, err)
		return response, err
	}, e.config.Unary)
	audited := e.config.Audit.Covers(methodNamed(m.MethodName))
	return func(impl any, ctx context.Context, decode func(any) error, ofServer grpc.UnaryServerInterceptor) (any, error) {
		growStack(false)
		start := counts.begin()
		if audited {
			decode = e.auditingUnread(ctx, m.MethodName, decode)
		}
		response, err := m.Handler(impl, ctx, decode, nest(ofServer, chain))
		counts.handled(start, err)
		return response, err
	}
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
	kind, name := "server_stream", service+"/"+s.StreamName
	if s.ClientStreams {
		kind = "bidi_stream"
	}
	counts := e.config.Metrics.method(service, s.StreamName, kind)
	info := &grpc.StreamServerInfo{FullMethod: "/" + name, IsClientStream: s.ClientStreams, IsServerStream: s.ServerStreams}
	return func(impl any, under grpc.ServerStream) (err error) {
		start := counts.begin()
		e.config.Metrics.streamCalls.count(under.Context())
		stream := &counted{ServerStream: under, ctx: under.Context(), counts: counts, edge: e}
		if !s.ClientStreams { // a bidirectional stream can last for months, so it has no span
			ctx, span := e.span(stream.ctx, name)
			stream.ctx = ctx
			defer func() { end(span, err) }()
		}
		if e.config.Stream != nil {
			err = e.config.Stream(impl, stream, info, s.Handler)
		} else {
			err = s.Handler(impl, stream)
		}
		counts.handled(start, err)
		return err
	}
}
