package telemetry

import (
	"context"
	"runtime/debug"
	"sync/atomic"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// A queue holds one span for each limitBytesPerSpan of the memory limit. A span takes a few kilobytes, and
// full queues must not keep the garbage collector busy.
const limitBytesPerSpan = 64 << 10

// spanCounts tracks the sampled spans that have ended.
type spanCounts struct {
	pending atomic.Int64 // queued or being exported
	dropped atomic.Uint64
}

// spanQueue enforces the queue limit ahead of the SDK's batch processor, which drops spans without
// reporting how many.
type spanQueue struct {
	sdk.SpanProcessor
	counts   *spanCounts
	spansMax int64
}

func newSpanQueue(exporter sdk.SpanExporter, counts *spanCounts, env environment) spanQueue {
	fitting := min(max(debug.SetMemoryLimit(-1)/limitBytesPerSpan, 1), queueSpansMax)
	spansMax := env.integer("OTEL_BSP_MAX_QUEUE_SIZE", 1, int(fitting))
	batcher := sdk.NewBatchSpanProcessor(countingExporter{exporter, counts},
		sdk.WithMaxQueueSize(spansMax+1), // Flush queues a marker, which needs one more place
		sdk.WithBatchTimeout(env.milliseconds("OTEL_BSP_SCHEDULE_DELAY", 1, batchDelay)))
	return spanQueue{batcher, counts, int64(spansMax)}
}

// OnEnd queues the span, or drops it if the queue is full.
func (q spanQueue) OnEnd(span sdk.ReadOnlySpan) {
	if !span.SpanContext().IsSampled() {
		return
	}
	if q.counts.pending.Add(1) > q.spansMax {
		q.counts.pending.Add(-1)
		q.counts.dropped.Add(1)
		return
	}
	q.SpanProcessor.OnEnd(span)
}

type countingExporter struct {
	sdk.SpanExporter
	counts *spanCounts
}

// ExportSpans counts the spans of a failed export as dropped.
func (e countingExporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	e.counts.pending.Add(-int64(len(spans)))
	if err != nil {
		e.counts.dropped.Add(uint64(len(spans)))
	}
	return err
}
