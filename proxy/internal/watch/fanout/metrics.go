package fanout

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics describes the watches of a proxy. It uses etcd's names where the meaning is the same.
type metrics struct {
	events                      prometheus.Counter
	streams, watches, suspended prometheus.Gauge
	lagRevisions, lagSeconds    prometheus.Gauge
	moved                       *prometheus.CounterVec
	// openWatches and lastLag repeat watches and lagRevisions, because a gauge cannot be read.
	openWatches, lastLag atomic.Int64
}

func newMetrics(registerer prometheus.Registerer) *metrics {
	factory := promauto.With(registerer)
	gauge := func(name, help string) prometheus.Gauge {
		return factory.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	return &metrics{
		events: factory.NewCounter(prometheus.CounterOpts{
			Name: "etcd_debugging_mvcc_events_total", Help: "Total number of events sent to watchers.",
		}),
		streams: gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams."),
		watches: gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers."),
		suspended: gauge("etcd_debugging_mvcc_slow_watcher_total",
			"Number of watchers suspended because their clients read too slowly."),
		lagRevisions: gauge("holdfast_watch_proxy_lag_revisions",
			"Number of revisions by which the slowest watch-hub in use lags the latest known revision."),
		lagSeconds: gauge("holdfast_watch_proxy_lag_seconds",
			"Seconds for which the slowest watch-hub in use has been lagging, up to 60."),
		moved: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "holdfast_watch_moved_total", Help: "Total number of watches re-registered with a watch-hub, by cause.",
		}, []string{"cause"}),
	}
}

// OpenWatches returns the current number of watches.
func (h *Hubs) OpenWatches() int64 { return h.metrics.openWatches.Load() }

// LastLag returns the slowest watch-hub's lag in revisions, as of the last check.
func (h *Hubs) LastLag() uint64 { return uint64(max(h.metrics.lastLag.Load(), 0)) }
