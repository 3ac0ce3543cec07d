package edge

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/lease"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

// keepAliveTrace returns a Trace that creates one server span per keepalive, because the stream
// itself may last for months. It returns nil if tracing is disabled.
func (e *Edge) keepAliveTrace(ctx context.Context) lease.Trace {
	if e.config.Tracer == nil {
		return nil
	}
	ctx = telemetry.Incoming(ctx)
	const name = "etcdserverpb.Lease/LeaseKeepAlive"
	return func() ([]byte, func(int64, error)) {
		_, span := e.config.Tracer.Start(ctx, name, e.server...)
		if !span.SpanContext().IsSampled() {
			span.End()
			return nil, nil
		}
		return telemetry.EncodeSpanContext(span.SpanContext()), func(ttlS int64, err error) {
			span.SetAttributes(attribute.Int64("holdfast.lease.ttl_s", ttlS))
			if err != nil {
				span.SetStatus(codes.Error, err.Error())
			}
			span.End()
		}
	}
}

// span starts the server span of a call. The span is nil if tracing is disabled.
func (e *Edge) span(ctx context.Context, name string) (context.Context, trace.Span) {
	if e.config.Tracer == nil {
		return ctx, nil
	}
	return e.start(telemetry.Incoming(ctx), name)
}

// start starts the server span for a service/method name, following OpenTelemetry's RPC
// conventions. It sets attributes only on recorded spans.
func (e *Edge) start(ctx context.Context, name string) (context.Context, trace.Span) {
	ctx, span := e.config.Tracer.Start(ctx, name, e.server...)
	if span.IsRecording() {
		span.SetAttributes(telemetry.RPCAttributes(name)...)
	}
	return ctx, span
}

// end ends the span of a call with its outcome.
func end(span trace.Span, err error) {
	if span == nil {
		return
	}
	if span.IsRecording() {
		span.SetAttributes(telemetry.RPCStatusAttributes(status.Code(err))...)
		if err != nil {
			span.SetStatus(codes.Error, status.Convert(err).Message())
		}
	}
	span.End()
}

// spanContext returns the encoded context of the call's span, or nil if it is not sampled.
func (e *Edge) spanContext(ctx context.Context) []byte {
	if e.config.Tracer == nil {
		return nil
	}
	if span := trace.SpanContextFromContext(ctx); span.IsSampled() {
		return telemetry.EncodeSpanContext(span)
	}
	return nil
}
