package edge

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

// Observer counts watches and creates a span for each response that carries a sampled write. It
// implements fanout.Observer.
type Observer struct {
	metrics *Metrics
	tracer  trace.Tracer
	lag     atomic.Int64
	watches atomic.Int64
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

// Sent starts a span for sending a response and returns the function that ends it, or nil. One
// response carries many writes, so the span links to each of them. The first write is also its
// parent, so that a single write forms one connected trace up to its delivery.
func (o *Observer) Sent(ctx context.Context, bytes, events int, spans [][]byte) func() {
	o.metrics.events.Add(float64(events))
	if o.tracer == nil || len(spans) == 0 {
		return nil
	}
	links := make([]trace.Link, 0, len(spans))
	for _, encoded := range spans {
		if sc := telemetry.DecodeSpanContext(encoded); sc.IsValid() && sc.IsSampled() {
			links = append(links, trace.Link{SpanContext: sc})
		}
	}
	if len(links) == 0 {
		return nil
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, links[0].SpanContext)
	_, span := o.tracer.Start(ctx, "send etcdserverpb.Watch", trace.WithSpanKind(trace.SpanKindProducer),
		trace.WithLinks(links...))
	if span.IsRecording() {
		span.SetAttributes(
			attribute.String("messaging.operation.name", "send"),
			attribute.String("messaging.destination.name", "etcdserverpb.Watch"),
			attribute.Int("messaging.batch.message_count", len(links)),
			attribute.Int("messaging.message.body.size", bytes),
		)
	}
	return func() { span.End() }
}
