package server

import (
	"fmt"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// eventVersion is the format version of the events.
const eventVersion = 1

// announceLocked publishes lease events on the bus, in the order in which the core produced them. Publishing
// never blocks. The caller holds the lock.
func (s *Service) announceLocked(events []decider.Event) {
	if len(events) == 0 {
		return
	}
	state, _ := s.cfg.Nodes.State()
	cluster := state.ClusterID
	subject := bus.LeaseEventsSubject(cluster)
	counter := s.cfg.Metrics.events.WithLabelValues(kindLabels[events[0].Kind])
	for i := range events {
		event := &events[i]
		if i > 0 && event.Kind != events[i-1].Kind {
			counter = s.cfg.Metrics.events.WithLabelValues(kindLabels[event.Kind])
		}
		counter.Inc()
		if s.cfg.Bus == nil {
			continue
		}
		s.announced++
		message := &leasev1.Event{
			Version: eventVersion, ClusterId: cluster, Instance: s.cfg.Instance.GetName(), Sequence: event.Sequence,
			Kind: event.Kind, Lease: event.Lease, TtlS: event.TTLS, RemainingTtlS: event.RemainingS, Revision: event.Revision,
			Incarnation: s.cfg.Instance.GetIncarnation(), Number: s.announced,
		}
		data, err := message.MarshalVT()
		if err != nil {
			s.cfg.Logger.Error("failed to encode a lease event", "lease", event.Lease, "error", err)
			continue
		}
		// The bus counts a message that it drops, and subscribers miss its number.
		_ = bus.PublishAtLeastOnce(s.cfg.Bus, subject, traceHeader(event.Span), data)
	}
}

// traceHeader returns a header that carries the span context, or nil if span is empty.
func traceHeader(span []byte) bus.Header {
	if len(span) == 0 {
		return nil
	}
	sc := telemetry.DecodeSpanContext(span)
	header := bus.Header{}
	header.Set("traceparent", fmt.Sprintf("00-%s-%s-%s", sc.TraceID(), sc.SpanID(), sc.TraceFlags()))
	return header
}

// kindLabels is indexed by leasev1.Kind.
var kindLabels = [...]string{
	leasev1.Kind_KIND_UNSPECIFIED: "unspecified",
	leasev1.Kind_KIND_GRANTED:     "granted",
	leasev1.Kind_KIND_EXPIRING:    "expiring",
	leasev1.Kind_KIND_EXPIRED:     "expired",
	leasev1.Kind_KIND_REVOKED:     "revoked",
}
