package transport

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the peer traffic metrics, with etcd's names and labels. IDs are hexadecimal. Labels
// are resolved once per peer or stream, so a batch costs only two additions.
type Metrics struct {
	active, known, clockOffset                             *prometheus.GaugeVec
	disconnected                                           *prometheus.CounterVec
	sentBytes, receivedBytes, sentFailures, receivedFailed *prometheus.CounterVec
	roundTrip                                              *prometheus.HistogramVec
	sends, receives                                        snapshotMetrics
	snapshotSaved, snapshotSynced                          prometheus.Histogram
}

// snapshotMetrics holds the snapshot metrics for one direction.
type snapshotMetrics struct {
	success, failures *prometheus.CounterVec
	inflight          *prometheus.GaugeVec
	seconds           *prometheus.HistogramVec
}

func networkOpts(name, help string) prometheus.Opts {
	return prometheus.Opts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}
}

func networkCounter(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts(networkOpts(name, help)), labels)
}

func networkGauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts(networkOpts(name, help)), labels)
}

func networkSeconds(name, help, label string, buckets []float64) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(
		prometheus.HistogramOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help, Buckets: buckets}, []string{label})
}

func newSnapshotMetrics(verb, past, label string) snapshotMetrics {
	prefix := "snapshot_" + verb + "_"
	return snapshotMetrics{
		success:  networkCounter(prefix+"success", "Database snapshots "+past+" successfully.", label),
		failures: networkCounter(prefix+"failures", "Database snapshots that failed to be "+past+".", label),
		inflight: networkGauge(prefix+"inflights_total", "Database snapshots being "+past+".", label),
		seconds: networkSeconds(prefix+"total_duration_seconds", "Time for a database snapshot to be "+past+" and installed.",
			label, prometheus.ExponentialBuckets(0.1, 2, 10)),
	}
}

// NewMetrics returns unregistered metrics. Call Register to export them.
func NewMetrics() *Metrics {
	dbSnapshot := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "snap_db", Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		})
	}
	return &Metrics{
		active: networkGauge("active_peers", "1 while messages to the member can be delivered.", "Local", "Remote"),
		known:  networkGauge("known_peers", "1 for each known member.", "Local", "Remote"),
		clockOffset: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "holdfast_peer_clock_offset_seconds", Help: "How far the wall clock of a connected member is ahead of this member's.",
		}, []string{"To"}),
		disconnected:   networkCounter("disconnected_peers_total", "Disconnections from a member.", "Local", "Remote"),
		sentBytes:      networkCounter("peer_sent_bytes_total", "Bytes of messages and snapshots sent to a member.", "To"),
		receivedBytes:  networkCounter("peer_received_bytes_total", "Bytes of messages and snapshots received from a member.", "From"),
		sentFailures:   networkCounter("peer_sent_failures_total", "Messages and snapshots that could not be sent to a member.", "To"),
		receivedFailed: networkCounter("peer_received_failures_total", "Messages and snapshots from a member that could not be accepted.", "From"),
		roundTrip: networkSeconds("peer_round_trip_time_seconds", "Round-trip time to a member.", "To",
			prometheus.ExponentialBuckets(0.0001, 2, 16)),
		sends:          newSnapshotMetrics("send", "sent", "To"),
		receives:       newSnapshotMetrics("receive", "received", "From"),
		snapshotSaved:  dbSnapshot("save_total_duration_seconds", "Time from the first bytes of a received snapshot until it is on disk."),
		snapshotSynced: dbSnapshot("fsync_duration_seconds", "Duration of the final fsync of a received snapshot."),
	}
}

// Register registers the metrics with registerer.
func (m *Metrics) Register(registerer prometheus.Registerer) error {
	for _, c := range []prometheus.Collector{
		m.active, m.known, m.clockOffset, m.disconnected, m.sentBytes, m.receivedBytes, m.sentFailures, m.receivedFailed, m.roundTrip,
		m.sends.success, m.sends.failures, m.sends.inflight, m.sends.seconds,
		m.receives.success, m.receives.failures, m.receives.inflight, m.receives.seconds, m.snapshotSaved, m.snapshotSynced,
	} {
		if err := registerer.Register(c); err != nil {
			return fmt.Errorf("transport: %w", err)
		}
	}
	return nil
}

func label(id uint64) string { return fmt.Sprintf("%x", id) }

// peerMetrics holds the metrics for one destination member.
type peerMetrics struct {
	active, known, clockOffset prometheus.Gauge
	disconnected               prometheus.Counter
	sentBytes, sentFailures    prometheus.Counter
	roundTrip                  prometheus.Observer
}

func (m *Metrics) peer(local, remote uint64) peerMetrics {
	return peerMetrics{
		active: m.active.WithLabelValues(label(local), label(remote)), known: m.known.WithLabelValues(label(local), label(remote)),
		disconnected: m.disconnected.WithLabelValues(label(local), label(remote)),
		sentBytes:    m.sentBytes.WithLabelValues(label(remote)), sentFailures: m.sentFailures.WithLabelValues(label(remote)),
		roundTrip: m.roundTrip.WithLabelValues(label(remote)), clockOffset: m.clockOffset.WithLabelValues(label(remote)),
	}
}

// begin records the start of a snapshot transfer to or from a member. Call the returned function
// with the transfer's result.
func (m *snapshotMetrics) begin(id uint64) func(error) {
	began, name := time.Now(), label(id)
	m.inflight.WithLabelValues(name).Inc()
	return func(err error) {
		m.inflight.WithLabelValues(name).Dec()
		if err != nil {
			m.failures.WithLabelValues(name).Inc()
			return
		}
		m.success.WithLabelValues(name).Inc()
		m.seconds.WithLabelValues(name).Observe(time.Since(began).Seconds())
	}
}
