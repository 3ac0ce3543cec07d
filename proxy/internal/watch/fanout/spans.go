package fanout

import (
	"context"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// startSpans starts a span for each sampled write in a response that this proxy has not delivered before, and returns
// the function that ends them, or nil. The trace of each write thus reaches its first delivery by each proxy,
// however many watches get it and whatever it is batched with. writes holds encoded span contexts.
func (s *Server) startSpans(ctx context.Context, bytes int, writes [][]byte) (end func()) {
	tracer := s.config.Tracer
	if tracer == nil || len(writes) == 0 {
		return nil
	}
	var started []trace.Span
	for _, write := range s.delivered.add(writes) {
		_, span := tracer.Start(trace.ContextWithRemoteSpanContext(ctx, write), "send etcdserverpb.Watch",
			trace.WithSpanKind(trace.SpanKindProducer), trace.WithLinks(trace.Link{SpanContext: write}), trace.WithAttributes(
				attribute.String("messaging.operation.name", "send"),
				attribute.String("messaging.destination.name", "etcdserverpb.Watch"),
				attribute.Int("messaging.batch.message_count", len(writes)),
				attribute.Int("messaging.message.body.size", bytes),
			))
		started = append(started, span)
	}
	return func() {
		for _, span := range started {
			span.End()
		}
	}
}

// deliveredLeast to twice as many writes are remembered. A watch that is further behind adds another span.
const deliveredLeast = 1 << 15

// deliveredWrites remembers the latest sampled writes that were sent to a watch. It is safe for concurrent use.
type deliveredWrites struct {
	mu           sync.Mutex
	newer, older map[trace.SpanID]bool
}

// add takes encoded span contexts, and returns those that are sampled and new.
func (d *deliveredWrites) add(writes [][]byte) (first []trace.SpanContext) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, encoded := range writes {
		write := telemetry.DecodeSpanContext(encoded)
		if !write.IsValid() || !write.IsSampled() || d.newer[write.SpanID()] || d.older[write.SpanID()] {
			continue
		}
		if d.newer == nil || len(d.newer) == deliveredLeast {
			d.newer, d.older = map[trace.SpanID]bool{}, d.newer
		}
		d.newer[write.SpanID()] = true
		first = append(first, write)
	}
	return first
}
