package edge

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/proxy/internal/report/spans"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// A stream that had a trace within lateRepeat may not use the last lateReserve traces of the limit, so that one
// slow watcher does not hide the others.
const (
	lateRepeat  = time.Second
	lateReserve = stage.KeptBurst / 4
)

// The further pages of a response's keys may not use the last pagesReserve traces of the limit.
const pagesReserve = stage.KeptBurst / 2

// lateLinksMax limits the links from a late delivery to its sampled writes.
const lateLinksMax = 16

// lateTracer gives each late delivery a trace of its own, so that the trace of a write does not grow with its
// watchers. It implements fanout.LateTracer.
type lateTracer struct{ records *recorder }

// AllowLate implements fanout.LateTracer.
func (t lateTracer) AllowLate(sinceLast time.Duration) bool {
	limit := t.records.kept[keptLate]
	return (sinceLast >= lateRepeat || limit.Tokens() > lateReserve) && limit.Allow()
}

// TraceLate implements fanout.LateTracer. It repeats the trace for each page of the response's keys, because Jaeger
// limits the number of traces in its memory, but not their size.
func (t lateTracer) TraceLate(ctx context.Context, late *fanout.Late) {
	traced := false
	for keys := range t.records.config.TraceKeys.Pages(late.Response.EventKeys) {
		if traced && !t.allowPage() {
			return
		}
		t.tracePage(ctx, late, keys)
		traced = true
	}
	if !traced { // the keys are hidden
		t.tracePage(ctx, late, nil)
	}
}

func (t lateTracer) allowPage() bool {
	limit := t.records.kept[keptLate]
	return limit.Tokens() > pagesReserve && limit.Allow()
}

func (t lateTracer) tracePage(ctx context.Context, late *fanout.Late, keys stage.KeyPage) {
	shown := t.records.config.TraceKeys
	attrs := append(shown.Watch(late.WatchID, late.Watch.Key, late.Watch.End),
		attribute.Int64("holdfast.revision", late.Revision), attribute.Int("holdfast.response.count", late.Events),
		attribute.Int("holdfast.response.bytes", late.Response.Size()))
	if agents := metadata.ValueFromIncomingContext(ctx, "user-agent"); len(agents) > 0 {
		attrs = append(attrs, attribute.String("user_agent.original", stage.AttributeText(agents[0])))
	}
	if late.Abandoned {
		attrs = append(attrs, attribute.String("holdfast.outcome", "not delivered"))
	}
	out := report{whole: late.Stages, now: time.Now()}
	written := trace.WithTimestamp(spans.Writer{Now: out.now}.Date(late.Stages.Start))
	//nolint:spancheck // writeSoon ends the span
	_, out.span = t.records.config.Tracer.Start(ctx, "deliver etcdserverpb.Watch", trace.WithNewRoot(), written,
		stage.Kept(keptLate), trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attrs...))
	for _, write := range late.Writes[:min(len(late.Writes), lateLinksMax)] {
		out.span.AddLink(trace.Link{SpanContext: telemetry.DecodeSpanContext(write)})
	}
	keys.AddTo(out.span, "event", written)
	t.records.writeSoon(ctx, out, false)
}
