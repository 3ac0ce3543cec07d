package server

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// Metrics holds the metrics of a Service. Create one with NewMetrics.
type Metrics struct {
	factory    promauto.Factory
	keepAlives [len(outcomeLabels)]prometheus.Counter
	heartbeats *prometheus.CounterVec
	expiries   *prometheus.CounterVec
	events     *prometheus.CounterVec
	tables     *prometheus.CounterVec
	// checkpoints counts one per lease, not one per call.
	checkpoints *prometheus.CounterVec
	expired     prometheus.Counter
	// renewed and lapsed duplicate two of the other counters under etcd's names.
	renewed, lapsed prometheus.Counter
}

// outcomeLabels are the label values for keepalive outcomes, indexed by enum value.
var outcomeLabels = [...]string{"unspecified", "renewed", "not_found", "not_owner", "unavailable", "done"}

// NewMetrics creates and registers the metrics. A nil registerer leaves them unexported.
func NewMetrics(registerer prometheus.Registerer) *Metrics {
	factory := promauto.With(registerer)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	vector := func(name, help, label string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
	}
	m := &Metrics{
		factory:    factory,
		heartbeats: vector("holdfast_lease_heartbeats_total", "Heartbeats to the consensus tier by outcome.", "outcome"),
		expiries:   vector("holdfast_lease_expiries_total", "Proposed lease expiries by outcome.", "outcome"),
		events:     vector("holdfast_lease_events_total", "Events of leases owned by this instance, by kind.", "kind"),
		tables:     vector("holdfast_lease_table_reads_total", "Lease table reads by outcome. The table is read at startup and when a feed gap cannot be filled.", "outcome"),
		checkpoints: vector("holdfast_lease_checkpoints_total",
			"Checkpoints of a lease's remaining TTL that were recorded, cleared for a keepalive, or failed.", "what"),
		expired: counter("holdfast_lease_expired_total", "Leases expired by this instance."),
		renewed: counter("etcd_debugging_lease_renewed_total", "Keepalives that renewed a lease."),
		lapsed:  counter("etcd_debugging_server_lease_expired_total", "Leases expired by this instance."),
	}
	answers := vector("holdfast_lease_keepalives_total", "Keepalive responses by outcome. The outcome done counts requests to block or resume renewals during a client's revoke.", "outcome")
	for i, label := range outcomeLabels {
		if i > 0 {
			m.keepAlives[i] = answers.WithLabelValues(label)
		}
	}
	return m
}

// observe registers the gauges that read a service's state.
func (m *Metrics) observe(s *Service) {
	gauge := func(name, help string, value func() float64) {
		m.factory.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			s.mu.Lock()
			defer s.mu.Unlock()
			return value()
		})
	}
	gauge("holdfast_lease_owned", "Leases that this instance owns.", func() float64 { return float64(s.core.Owned()) })
	gauge("holdfast_lease_known", "Leases in the cluster, regardless of owner.", func() float64 { return float64(s.core.Known()) })
	gauge("holdfast_lease_memory_bytes", "Estimated memory used for all known leases. It does not shrink below its peak.",
		func() float64 { return float64(s.core.Bytes()) })
	gauge("holdfast_lease_epoch", "Version of the newest lease-service membership that this instance knows.", func() float64 { return float64(s.core.Epoch()) })
	gauge("holdfast_lease_sequence", "Sequence number of the last lease table change that this instance has applied.", func() float64 {
		sequence, _ := s.core.Sequence()
		return float64(sequence)
	})
	gauge("holdfast_lease_heartbeat_age_seconds", "Time since the last confirmed heartbeat was sent; -1 if there is no valid confirmation.", func() float64 {
		if age, ok := s.core.HeartbeatAge(s.cfg.Clock.Now()); ok {
			return age.Seconds()
		}
		return -1
	})
}

func (m *Metrics) keepAlive(outcome leasev1.Outcome) {
	if outcome > 0 && int(outcome) < len(m.keepAlives) {
		m.keepAlives[outcome].Inc()
	}
	if outcome == leasev1.Outcome_OUTCOME_RENEWED {
		m.renewed.Inc()
	}
}

func (m *Metrics) outcomes(outcomes []consensusv1.ExpireOutcome) {
	for _, outcome := range outcomes {
		switch outcome {
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED:
			m.expired.Inc()
			m.lapsed.Inc()
			m.expiries.WithLabelValues("revoked").Inc()
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_FOUND:
			m.expiries.WithLabelValues("not_found").Inc()
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER:
			m.expiries.WithLabelValues("not_owner").Inc()
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_UNSPECIFIED:
			m.expiries.WithLabelValues("unspecified").Inc()
		}
	}
}
