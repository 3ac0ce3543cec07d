package backend

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// StartSpan starts a child of the call's span at the time when the call arrived. It returns nil,
// without allocating, if the call is not sampled.
func (b *Backend) StartSpan(call *consensusv1.Call, name string, arrived time.Time) trace.Span {
	if len(call.GetSpanContext()) == 0 {
		return nil
	}
	parent := telemetry.DecodeSpanContext(call.GetSpanContext())
	if !parent.IsSampled() {
		return nil
	}
	return b.startSampled(call, parent, name, arrived)
}

// startSampled is separate so that other calls do not need the stack for its frame.
func (b *Backend) startSampled(
	call *consensusv1.Call, parent trace.SpanContext, name string, arrived time.Time,
) trace.Span {
	ctx := trace.ContextWithRemoteSpanContext(context.Background(), parent)
	_, span := b.Tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), //nolint:spancheck // the caller ends it
		trace.WithTimestamp(arrived),
		trace.WithAttributes(telemetry.RPCAttributes("")...),
		trace.WithAttributes(attribute.String("holdfast.method", tracedName(call.GetMethod()))))
	return span //nolint:spancheck // as above
}

// tracedName returns the name of a method in spans, which users' queries depend on.
func tracedName(method consensusv1.Method) string {
	if method == consensusv1.Method_METHOD_READ_BARRIER {
		return "METHOD_FENCE"
	}
	return method.String()
}

// EncodeSpan returns the span context that the change feed carries with the write's revisions.
func EncodeSpan(span trace.Span) []byte { return telemetry.EncodeSpanContext(span.SpanContext()) }

// EndSpan ends the span of a write and records its outcome.
func EndSpan(span trace.Span, outcome propose.Outcome) {
	span.SetAttributes(attribute.Int64("holdfast.revision", outcome.Revision), attribute.Bool("holdfast.proposed", !outcome.NotProposed))
	if stage.ServerFault(outcome.Err) {
		span.SetStatus(otelcodes.Error, outcome.Err.Error())
	}
	span.End()
}
