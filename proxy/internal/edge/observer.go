package edge

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

// Observer counts watches and creates a span for the first delivery of each sampled write. It
// implements fanout.Observer.
type Observer struct {
	metrics   *Metrics
	tracer    trace.Tracer
	lag       atomic.Int64
	watches   atomic.Int64
	delivered deliveredWrites
}

// NewObserver returns an Observer. A nil tracer disables spans.
func NewObserver(metrics *Metrics, tracer trace.Tracer) *Observer {
	return &Observer{metrics: metrics, tracer: tracer}
}

// StreamOpened increments the number of watch streams.
func (o *Observer) StreamOpened() { o.metrics.streams.Inc() }

// StreamClosed decrements the number of watch streams.
func (o *Observer) StreamClosed() { o.metrics.streams.Dec() }

// Watches adjusts the number of watches, and of those suspended because of a slow client.
func (o *Observer) Watches(change, suspendedChange int) {
	o.watches.Add(int64(change))
	o.metrics.watches.Add(float64(change))
	o.metrics.slow.Add(float64(suspendedChange))
}

// OpenWatches returns the current number of watches.
func (o *Observer) OpenWatches() int64 { return o.watches.Load() }

// Lag implements fanout.Seen.
func (o *Observer) Lag(revisions int64, since time.Duration) {
	o.lag.Store(revisions)
	o.metrics.lag.Set(float64(revisions))
	o.metrics.lagTime.Set(since.Seconds())
}

// LastLag returns the slowest watch-hub's lag in revisions, as last passed to Lag.
func (o *Observer) LastLag() uint64 { return uint64(max(o.lag.Load(), 0)) }

// Moved implements fanout.Seen.
func (o *Observer) Moved(cause fanout.Cause, watches int) {
	o.metrics.moved.WithLabelValues(string(cause)).Add(float64(watches))
}

// Sent starts a span for each sampled write in a response that this proxy has not delivered before, and returns
// the function that ends them, or nil. The trace of each write thus reaches its first delivery by each proxy,
// however many watches get it and whatever it is batched with.
func (o *Observer) Sent(ctx context.Context, bytes, events int, writes [][]byte) func() {
	o.metrics.events.Add(float64(events))
	if o.tracer == nil || len(writes) == 0 {
		return nil
	}
	var started []trace.Span
	for _, write := range o.delivered.add(writes) {
		_, span := o.tracer.Start(trace.ContextWithRemoteSpanContext(ctx, write), "send etcdserverpb.Watch",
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
