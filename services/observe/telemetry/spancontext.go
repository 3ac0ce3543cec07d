package telemetry

import "go.opentelemetry.io/otel/trace"

// SpanContextBytes is the length of an encoded span context: the trace ID (16 bytes), the span ID
// (8) and the flags (1), in that order.
const SpanContextBytes = 25

// EncodeSpanContext encodes sc in SpanContextBytes bytes, without the trace state. It returns nil
// if sc is invalid, which means that there is no trace.
func EncodeSpanContext(sc trace.SpanContext) []byte {
	if !sc.IsValid() {
		return nil
	}
	traceID, spanID := sc.TraceID(), sc.SpanID()
	b := make([]byte, 0, SpanContextBytes)
	b = append(b, traceID[:]...)
	b = append(b, spanID[:]...)
	return append(b, byte(sc.TraceFlags()))
}

// DecodeSpanContext decodes the output of EncodeSpanContext and marks it as remote. For malformed
// input it returns an invalid span context instead of an error, because tracing must never fail a
// request.
func DecodeSpanContext(b []byte) trace.SpanContext {
	if len(b) != SpanContextBytes {
		return trace.SpanContext{}
	}
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID:    trace.TraceID(b[:16]),
		SpanID:     trace.SpanID(b[16:24]),
		TraceFlags: trace.TraceFlags(b[24]),
		Remote:     true,
	})
}
