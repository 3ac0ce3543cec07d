package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// BusPublisher publishes a Ring's changes on the bus. A full or disconnected bus loses messages;
// subscribers detect the gap and fetch them. A bus that is bus.Exposed gets only heartbeats.
type BusPublisher struct {
	// Bus may be nil, which disables publishing.
	Bus      bus.Bus
	Ring     *Ring
	Interest *Interest
	Origin   Origin
	// Generation returns the node's generation.
	Generation func() uint64
	// Always makes this node publish even as a follower. By default only the leader publishes.
	Always bool
	Tracer trace.Tracer
}

// Run publishes until ctx ends.
func (p BusPublisher) Run(ctx context.Context) error {
	if p.Bus == nil {
		return nil
	}
	subject, leaseSubject := bus.ChangesSubject(p.Origin.ClusterID), bus.LeasesSubject(p.Origin.ClusterID)
	var leases Leases
	var keys Keys
	var noticed time.Time
	// Hubs announce on this subject that they have watches. Treat a lost message as such an announcement.
	hubs, err := p.Bus.Subscribe(
		bus.WatchedSubject(p.Origin.ClusterID), func(bus.Message) { p.Interest.Heard() }, func(bus.Cause) { p.Interest.Heard() })
	if err != nil {
		return fmt.Errorf("bus: %w", err)
	}
	defer func() { _ = hubs.Unsubscribe() }() // publishing has ended, so a failure here loses nothing
	cursor := p.Ring.BusCursor(p.Origin, p.Bus.PayloadBytesMax)
	Publish(ctx, cursor, p.Interest, p.publishes, func(message *feedv1.Message) {
		message.Lineage = new(p.Generation())
		if bus.Exposed(p.Bus) {
			if now := time.Now(); now.Sub(noticed) >= HeartbeatInterval/2 {
				noticed = now
				_ = p.Bus.PublishValue(subject, nil, withoutChanges(message)) // the next one replaces a lost one
			}
			return
		}
		span := publishSpan(ctx, p.Tracer, subject, message)
		var header bus.Header
		if span != nil {
			header = bus.Header{}
			telemetry.Inject(trace.ContextWithSpan(ctx, span), header)
		}
		var err error
		now := time.Now()
		if part := keys.Of(message, now); part != nil {
			err = p.Bus.PublishValue(subject, header, part)
		}
		if part := leases.Of(message, now); part != nil {
			err = errors.Join(err, p.Bus.PublishValue(leaseSubject, header, part))
		}
		if span != nil {
			if err != nil {
				span.RecordError(err)
			}
			span.End()
		}
	})
	return nil
}

// withoutChanges returns a heartbeat for the state after m. From it, a hub that reaches no node learns that auth is
// enabled.
func withoutChanges(m *feedv1.Message) *feedv1.Message {
	return &feedv1.Message{
		Version: m.GetVersion(), ClusterId: m.GetClusterId(), Lineage: m.Lineage, Term: m.GetTerm(),
		Publisher: m.GetPublisher(), PublisherRun: m.GetPublisherRun(), HasLeader: m.GetHasLeader(), Leader: m.GetLeader(),
		HeadRevision: m.GetHeadRevision(), CompactRevision: m.GetCompactRevision(), AuthVersion: m.GetAuthVersion(),
		PreviousRevision: m.GetLastRevision(), LastRevision: m.GetLastRevision(),
	}
}

// publishes reports whether this node publishes now, and returns a channel that is closed when that may change.
func (p BusPublisher) publishes() (bool, <-chan struct{}) {
	if p.Always {
		return true, nil
	}
	leadership, changed := p.Origin.Leadership()
	return leadership.Leader == p.Origin.MemberID, changed
}

// publishSpan starts the span of a message that carries a sampled write. Otherwise it returns nil.
func publishSpan(ctx context.Context, tracer trace.Tracer, subject string, message *feedv1.Message) trace.Span {
	var links []trace.Link
	var parent trace.SpanContext
	add := func(encoded []byte) {
		if len(encoded) == 0 {
			return
		}
		written := telemetry.DecodeSpanContext(encoded)
		if !written.IsSampled() {
			return
		}
		if !parent.IsValid() {
			parent = written
		}
		if last := len(links) - 1; len(links) < linksMax && (last < 0 || !links[last].SpanContext.Equal(written)) {
			links = append(links, trace.Link{SpanContext: written})
		}
	}
	for _, revision := range message.GetRevisions() {
		add(revision.GetSpanContext())
	}
	for _, change := range message.GetLeaseChanges() {
		add(change.GetSpanContext())
	}
	if !parent.IsValid() {
		return nil
	}
	_, span := tracer.Start(trace.ContextWithRemoteSpanContext(ctx, parent), "publish holdfast.changes", //nolint:spancheck // the caller ends it
		trace.WithSpanKind(trace.SpanKindProducer), trace.WithLinks(links...),
		trace.WithAttributes(
			attribute.String("messaging.system", "nats"), attribute.String("messaging.operation.name", "publish"),
			attribute.String("messaging.destination.name", subject), attribute.Int("messaging.batch.message_count", len(message.GetRevisions())),
		))
	return span //nolint:spancheck // as above
}

// linksMax limits the links of one span to OpenTelemetry's default.
const linksMax = 128
