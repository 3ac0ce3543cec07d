package engine

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
)

// Metrics holds a hub's Prometheus metrics.
type Metrics struct {
	gaps, backfills                *prometheus.CounterVec
	fetches, lookups               prometheus.Counter
	revisions, deliveries          prometheus.Counter
	watchers, live, streams        prometheus.Gauge
	position, lag, span, spanBytes prometheus.Gauge
	lagSeconds                     prometheus.Gauge
}

// NewMetrics creates the metrics and registers them with registerer, which may be nil.
func NewMetrics(registerer prometheus.Registerer) *Metrics {
	factory := promauto.With(registerer)
	gauge := func(name, help string) prometheus.Gauge {
		return factory.NewGauge(prometheus.GaugeOpts{Namespace: "holdfast", Subsystem: "watch", Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Namespace: "holdfast", Subsystem: "watch", Name: name, Help: help})
	}
	causes := func(name, help string) *prometheus.CounterVec {
		return factory.NewCounterVec(
			prometheus.CounterOpts{Namespace: "holdfast", Subsystem: "watch", Name: name, Help: help}, []string{"cause"})
	}
	return &Metrics{
		gaps:       causes("gaps_total", "Total number of detected or suspected gaps in the change feed, by cause."),
		backfills:  causes("backfills_total", "Total number of gaps filled from a node's history, by cause."),
		fetches:    counter("history_fetches_total", "Total number of history requests for watches that start before the in-memory window."),
		lookups:    counter("previous_lookups_total", "Total number of previous values requested from a node."),
		revisions:  counter("revisions_total", "Total number of revisions matched against live watches."),
		deliveries: counter("deliveries_total", "Total number of deliveries created for live changes."),
		watchers:   gauge("hub_watchers", "Number of watches registered with this hub."),
		live:       gauge("hub_live_watchers", "Number of registered watches that are caught up."),
		streams:    gauge("hub_streams", "Number of open proxy streams."),
		position:   gauge("hub_position_revision", "Revision up to which all changes have been matched against watches."),
		lag:        gauge("lag_revisions", "Number of known revisions that have not been matched against watches yet."),
		lagSeconds: gauge("lag_seconds", "Seconds for which a known revision has been waiting to be matched against watches."),
		span:       gauge("window_revisions", "Number of revisions in the in-memory window of recent changes."),
		spanBytes:  gauge("window_bytes", "Size in bytes of the in-memory window of recent changes."),
	}
}

func (m *Metrics) observe(s hub.Stats, lag time.Duration) {
	m.lagSeconds.Set(lag.Seconds())
	m.watchers.Set(float64(s.Registrations))
	m.live.Set(float64(s.Live))
	m.streams.Set(float64(s.Streams))
	m.position.Set(float64(s.Position))
	m.lag.Set(float64(s.Head - s.Position))
	m.span.Set(float64(s.Position - s.WindowBase))
	m.spanBytes.Set(float64(s.WindowBytes))
}
