package engine

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
)

// linksMax limits the links per span, following OpenTelemetry's messaging conventions.
const linksMax = 128

// trace updates the metrics for the intervals dispatched since the last call, and records a span
// for each one that contains a sampled write.
func (e *Engine) trace(ctx context.Context, started time.Time, header bus.Header) {
	for d := range e.core.Dispatched {
		e.config.Metrics.revisions.Add(float64(len(d.Revisions)))
		e.config.Metrics.deliveries.Add(float64(d.Deliveries))
		if e.config.Tracer != nil {
			e.times.received.PassAt(d.To, stage.At(started))
			e.span(ctx, started, header, d)
		}
	}
}

// span records the span for one interval, with a link to each sampled write. Its parent is the
// publish span if the bus carried its context, and otherwise the first sampled write.
func (e *Engine) span(ctx context.Context, started time.Time, header bus.Header, d hub.Dispatched) {
	parent, links := writes(d.Revisions)
	if len(links) == 0 {
		return
	}
	ctx = trace.ContextWithRemoteSpanContext(ctx, parent)
	if header != nil {
		ctx = telemetry.Extract(ctx, header)
	}
	_, span := e.config.Tracer.Start(ctx, "process holdfast.changes",
		trace.WithTimestamp(started), trace.WithSpanKind(trace.SpanKindConsumer), trace.WithLinks(links...),
		trace.WithAttributes(
			attribute.String("messaging.system", "nats"), attribute.String("messaging.operation.name", "process"),
			attribute.String("messaging.destination.name", "holdfast.changes"),
			attribute.Int("messaging.batch.message_count", len(d.Revisions)),
			attribute.Int64("holdfast.revision", d.To), attribute.Int("holdfast.deliveries", d.Deliveries),
		))
	span.End()
}

// writes returns the span context of the first sampled write in revisions, and links to the sampled
// writes, up to linksMax.
func writes(revisions []*feedv1.Revision) (first trace.SpanContext, links []trace.Link) {
	for _, r := range revisions {
		if len(r.GetSpanContext()) == 0 || len(links) == linksMax {
			continue
		}
		written := telemetry.DecodeSpanContext(r.GetSpanContext())
		if !written.IsSampled() {
			continue
		}
		if len(links) == 0 {
			first = written
		}
		links = append(links, trace.Link{SpanContext: written})
	}
	return first, links
}
