package telemetry

import (
	"context"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"
)

// Inject writes the trace context of ctx to carrier, such as a bus header, as the W3C traceparent
// and, if present, tracestate. It writes nothing if ctx has no valid span.
func Inject(ctx context.Context, carrier propagation.TextMapCarrier) {
	propagation.TraceContext{}.Inject(ctx, carrier)
}

// Extract returns ctx with the remote trace context from carrier, or ctx itself if there is none.
func Extract(ctx context.Context, carrier propagation.TextMapCarrier) context.Context {
	return propagation.TraceContext{}.Extract(ctx, carrier)
}

// Outgoing returns ctx with its trace context added to the outgoing gRPC metadata.
func Outgoing(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	md, _ := metadata.FromOutgoingContext(ctx) // a copy
	if md == nil {
		md = metadata.MD{}
	}
	Inject(ctx, carrier(md))
	return metadata.NewOutgoingContext(ctx, md)
}

// Incoming returns ctx with the trace context from its incoming gRPC metadata, or ctx itself if
// there is none.
func Incoming(ctx context.Context) context.Context {
	// Most calls have no trace context, so check before copying all the metadata.
	if len(metadata.ValueFromIncomingContext(ctx, "traceparent")) == 0 {
		return ctx
	}
	md, _ := metadata.FromIncomingContext(ctx)
	return Extract(ctx, carrier(md))
}

// carrier adapts gRPC metadata to propagation.TextMapCarrier.
type carrier metadata.MD

// Get returns the first value of key, or "" if there is none.
func (c carrier) Get(key string) string {
	if values := metadata.MD(c).Get(key); len(values) > 0 {
		return values[0]
	}
	return ""
}

// Set replaces the values of the key.
func (c carrier) Set(key, value string) { metadata.MD(c).Set(key, value) }

// Keys returns all keys in unspecified order.
func (c carrier) Keys() []string { return slices.Collect(maps.Keys(c)) }
