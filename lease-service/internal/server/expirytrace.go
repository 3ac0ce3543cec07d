package server

import (
	"context"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// expiryTracer starts the traces of expiries. The Service's lock guards it.
type expiryTracer struct {
	tracer trace.Tracer
	// limit is for the leases that get a span of their own.
	limit *rate.Limiter
	shown stage.Keys
}

func newExpiryTracer(tracer trace.Tracer) expiryTracer {
	limit := rate.NewLimiter(stage.KeptPerSecond, stage.KeptBurst)
	return expiryTracer{tracer: tracer, limit: limit, shown: stage.NoKeys}
}

// followProxies adopts the strictest --trace-keys of the proxies. It keeps the last one while no proxy runs.
func (t *expiryTracer) followProxies(state *cluster.State) {
	shown := stage.FullKeys
	for _, report := range state.Reports {
		for _, service := range report.GetServices() {
			if service.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_PROXY {
				shown = shown.AtMost(service.GetTraceKeys())
				t.shown = shown
			}
		}
	}
}

// expiryTrace is the trace of one decision, which covers the proposal, the lease events and the watch events.
type expiryTrace struct {
	root trace.Span
	// leases has a span for each of the first leases of the decision.
	leases []trace.Span
	shown  stage.Keys
}

// begin starts the trace of a decision that core has made at now. Within the limit, it is kept even if it is not
// sampled. The caller must end it.
func (t *expiryTracer) begin(
	ctx context.Context, now time.Duration, core *decider.Core, decision decider.Decision,
) (context.Context, expiryTrace) {
	const name = "expire leases"
	described := min(len(decision.IDs), int(t.limit.Tokens()))
	kind := trace.WithSpanKind(trace.SpanKindClient)
	traced, root := t.tracer.Start(ctx, name, kind)
	if !root.IsRecording() && described > 0 {
		traced, root = t.tracer.Start(ctx, name, kind, stage.Kept("expired"))
	}
	begun := expiryTrace{root: root, shown: t.shown}
	if !root.IsRecording() {
		return traced, begun
	}
	t.limit.AllowN(time.Now(), described)
	root.SetAttributes(attribute.Int("holdfast.lease.count", len(decision.IDs)),
		attribute.Int("holdfast.lease.omitted", len(decision.IDs)-described),
		attribute.Int64("holdfast.lease.epoch", int64(decision.Epoch)))
	for _, id := range decision.IDs[:described] {
		lease, _ := core.Lease(id)
		_, span := t.tracer.Start(traced, "expire lease", trace.WithAttributes(leaseAttributes(now, lease)...))
		begun.leases = append(begun.leases, span)
	}
	return traced, begun
}

func leaseAttributes(now time.Duration, lease expiry.Lease) []attribute.KeyValue {
	renewal, sinceMs := lease.LastRenewal(now)
	attrs := append(stage.LeaseAttributes(lease.ID),
		attribute.Int64(stage.LeaseTTLAttribute, lease.TTLS), attribute.Stringer("holdfast.lease.last_renewal", renewal))
	if renewal == expiry.UnknownRenewal {
		return attrs
	}
	return append(attrs, attribute.Int64("holdfast.lease.since_renewal_ms", sinceMs))
}

var expiryOutcomes = map[consensusv1.ExpireOutcome]string{
	consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED:   "expired",
	consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_FOUND: "already gone",
	consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER: "refused",
}

// end records the result of the last attempt, and ends the spans.
func (t expiryTrace) end(response *consensusv1.ExpireLeasesResponse, err error) {
	for i, span := range t.leases {
		outcome := "no answer"
		if err == nil {
			outcome = expiryOutcomes[response.GetOutcomes()[i]]
		}
		span.SetAttributes(attribute.String("holdfast.outcome", outcome))
		if revisions := response.GetRevisions(); i < len(revisions) && revisions[i] != 0 {
			span.SetAttributes(attribute.Int64("holdfast.revision", revisions[i]))
		}
		if keys := response.GetKeys(); i < len(keys) {
			span.SetAttributes(attribute.Int64("holdfast.lease.keys", keys[i].GetCount()))
			t.shown.List(span, "key", slices.Values(keys[i].GetFirst()))
		}
		span.End()
	}
	if err != nil {
		t.root.RecordError(err)
	}
	t.root.End()
}
