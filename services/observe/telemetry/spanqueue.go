package telemetry

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// A queue holds one span for each limitBytesPerSpan of the memory limit. A span takes a few kilobytes, and
// full queues must not keep the garbage collector busy.
const limitBytesPerSpan = 64 << 10

// configuredSpansMax limits the queue that a variable asks for, because the SDK allocates it at once.
const configuredSpansMax = 1 << 20

// A span that lists many keys is much larger. It takes one more place in the queue for each eventBytesPerPlace of its
// events. One export has about exportEventBytesMax of events, because collectors reject a request above 4 MiB.
const (
	eventBytesPerPlace  = 8 << 10
	exportEventBytesMax = 2 << 20
)

// eventBytes returns about how much memory the events of a span take. Their encoding is smaller.
func eventBytes(span sdk.ReadOnlySpan) (bytes int64) {
	const bytesPerEvent, bytesPerAttribute = 72, 64
	for _, event := range span.Events() {
		bytes += bytesPerEvent
		for _, a := range event.Attributes {
			bytes += bytesPerAttribute + int64(len(a.Value.AsString()))
		}
	}
	return bytes
}

// placesFor returns the places in the queue that a span with this many bytes of events takes.
func placesFor(eventBytes int64) int64 { return 1 + eventBytes/eventBytesPerPlace }

// spanCounts tracks the sampled spans that have ended.
type spanCounts struct {
	pending atomic.Int64 // the places of those that are queued or being exported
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
	spansMax := min(env.integer("OTEL_BSP_MAX_QUEUE_SIZE", 1, int(fitting)), configuredSpansMax)
	// The SDK reads these variables too, but does not validate them. So each needs an option here.
	batchSpans := min(env.integer("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, sdk.DefaultMaxExportBatchSize), spansMax)
	batcher := sdk.NewBatchSpanProcessor(countingExporter{exporter, counts},
		sdk.WithMaxExportBatchSize(batchSpans),
		sdk.WithExportTimeout(env.milliseconds("OTEL_BSP_EXPORT_TIMEOUT", 0, sdk.DefaultExportTimeout*time.Millisecond)),
		sdk.WithMaxQueueSize(spansMax+1), // Flush queues a marker, which needs one more place
		sdk.WithBatchTimeout(env.milliseconds("OTEL_BSP_SCHEDULE_DELAY", 1, batchDelay)))
	return spanQueue{batcher, counts, int64(spansMax)}
}

// OnEnd queues the span, or drops it if the queue is full.
func (q spanQueue) OnEnd(span sdk.ReadOnlySpan) {
	if !span.SpanContext().IsSampled() {
		return
	}
	places := placesFor(eventBytes(span))
	pending := q.counts.pending.Add(places)
	if pending > q.spansMax {
		q.counts.pending.Add(-places)
		q.counts.dropped.Add(1)
		return
	}
	q.SpanProcessor.OnEnd(span)
}

type countingExporter struct {
	sdk.SpanExporter
	counts *spanCounts
}

// ExportSpans exports the spans in parts that a collector accepts, and counts those of a failed part as dropped.
func (e countingExporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	var failed error
	for len(spans) > 0 {
		n, places := firstExport(spans)
		err := e.SpanExporter.ExportSpans(ctx, spans[:n])
		e.counts.pending.Add(-places)
		if err != nil {
			e.counts.dropped.Add(uint64(n))
			failed = err
		}
		spans = spans[n:]
	}
	return failed
}

// firstExport returns how many of the spans go into one export, and their places in the queue.
func firstExport(spans []sdk.ReadOnlySpan) (n int, places int64) {
	var total int64
	for n < len(spans) && total < exportEventBytesMax {
		bytes := eventBytes(spans[n])
		total += bytes
		places += placesFor(bytes)
		n++
	}
	return n, places
}
