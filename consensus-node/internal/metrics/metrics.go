// Package metrics defines the Prometheus metrics of a consensus node.
package metrics

import (
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
)

// Metrics are a node's metrics. They use etcd's names where the meaning is the same, so that etcd's
// dashboards and alert rules work. Values that can be read at scrape time come from [Sources]; the
// others are recorded as they happen, with Metrics as the Observer of the state machine and the API.
type Metrics struct {
	slowAfter time.Duration // the threshold for a slow request

	collectors []prometheus.Collector
	Transport  *transport.Metrics

	changes                               prometheus.Counter
	walSync, walWrite                     prometheus.Histogram
	walBytes                              prometheus.Gauge
	commit, rebalance, spill, write       prometheus.Histogram
	defragment, dbSnapshot, hash, hashRev prometheus.Histogram
	ranges, puts, deletes, txns           prometheus.Counter
	putBytes                              prometheus.Gauge
	granted, revoked                      prometheus.Counter
	ttl                                   prometheus.Histogram
	compactPause, compactTotal            prometheus.Histogram
	compactLast                           prometheus.Gauge
	compactKeys                           prometheus.Counter
	installing                            prometheus.Gauge
	slow                                  prometheus.Counter
	applied                               [apply.Ops]outcomes
	read                                  outcomes
	requests                              [backend.RequestKinds]outcomes
	promoted                              prometheus.Counter
	notPromoted                           *prometheus.CounterVec
}

var (
	_ node.Observer    = (*Metrics)(nil)
	_ backend.Observer = (*Metrics)(nil)
)

// outcomes caches the two series of a histogram that differ in its last label, "success". A series is
// exported only after its first observation.
type outcomes struct {
	vec    *prometheus.HistogramVec
	labels []string
	sides  [2]atomic.Pointer[prometheus.Observer]
}

func (o *outcomes) observe(failed bool, took time.Duration) { o.series(failed).Observe(took.Seconds()) }

func (o *outcomes) series(failed bool) prometheus.Observer {
	side := &o.sides[0]
	if failed {
		side = &o.sides[1]
	}
	to := side.Load()
	if to == nil {
		found := o.vec.WithLabelValues(append(slices.Clone(o.labels), strconv.FormatBool(!failed))...)
		to = &found
		side.Store(to)
	}
	return *to
}

// doubling returns exponential buckets like etcd's.
func doubling(from float64, count int) []float64 {
	return prometheus.ExponentialBuckets(from, 2, count)
}

func (m *Metrics) histogram(name, help string, buckets []float64) prometheus.Histogram {
	return m.keep(prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}))
}

func (m *Metrics) histograms(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return m.keep(prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels))
}

func (m *Metrics) counter(name, help string) prometheus.Counter {
	return m.keep(prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help}))
}

func (m *Metrics) gauge(name, help string) prometheus.Gauge {
	return m.keep(prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help}))
}

func (m *Metrics) keep[C prometheus.Collector](c C) C {
	m.collectors = append(m.collectors, c)
	return c
}

// New returns metrics that are not registered yet.
func New(slowAfter time.Duration) *Metrics {
	m := &Metrics{slowAfter: slowAfter, Transport: transport.NewMetrics()}
	m.changes = m.counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen.")
	m.newDiskMetrics()
	m.newKeyMetrics()
	m.newRequestMetrics()
	return m
}

func (m *Metrics) newDiskMetrics() {
	disk := doubling(0.001, 14)
	m.walSync = m.histogram("etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.", disk)
	m.walWrite = m.histogram("etcd_disk_wal_write_duration_seconds", "Latency of writes to the Raft log.", disk)
	m.walBytes = m.gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the raft log.")
	m.commit = m.histogram("etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.", disk)
	const part = "etcd_debugging_disk_backend_commit_"
	m.rebalance = m.histogram(part+"rebalance_duration_seconds", "Time per commit that bbolt spent rebalancing pages.", disk)
	m.spill = m.histogram(part+"spill_duration_seconds", "Time per commit that bbolt spent spilling pages.", disk)
	m.write = m.histogram(part+"write_duration_seconds", "Time per commit that bbolt spent writing and syncing pages.", disk)
	m.defragment = m.histogram("etcd_disk_backend_defrag_duration_seconds", "Duration of defragmentations.", doubling(0.1, 13))
	m.dbSnapshot = m.histogram("etcd_disk_backend_snapshot_duration_seconds", "Time for which database snapshots were open.",
		doubling(0.01, 17))
	m.hash = m.histogram("etcd_mvcc_hash_duration_seconds", "Time to hash the whole database.", doubling(0.01, 15))
	m.hashRev = m.histogram("etcd_mvcc_hash_rev_duration_seconds", "Time to hash the keys up to a revision.", doubling(0.01, 15))
	m.installing = m.gauge("etcd_server_snapshot_apply_in_progress_total", "1 while a received snapshot is being installed.")
}

func (m *Metrics) newKeyMetrics() {
	m.ranges = m.counter("etcd_mvcc_range_total", "Range reads, including comparisons and reads of previous key-values.")
	m.puts = m.counter("etcd_mvcc_put_total", "Puts applied.")
	m.deletes = m.counter("etcd_mvcc_delete_total", "Range deletions applied.")
	m.txns = m.counter("etcd_mvcc_txn_total", "Executed requests with more than one key operation.")
	m.putBytes = m.gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Total size of the keys and values written by puts.")
	m.granted = m.counter("etcd_debugging_lease_granted_total", "Leases granted.")
	m.revoked = m.counter("etcd_debugging_lease_revoked_total", "Leases revoked, including expired ones.")
	m.ttl = m.histogram("etcd_debugging_lease_ttl_total", "TTLs granted, in seconds.", doubling(1, 24))
	const compaction = "etcd_debugging_mvcc_db_compaction_"
	m.compactPause = m.histogram(compaction+"pause_duration_milliseconds", "Time for which compaction steps blocked writes.",
		doubling(1, 13))
	m.compactTotal = m.histogram(compaction+"total_duration_milliseconds", "Duration of compactions, including pauses.", doubling(100, 14))
	m.compactLast = m.gauge(compaction+"last", "Unix time at which the last compaction ended.")
	m.compactKeys = m.counter(compaction+"keys_total", "Revisions dropped by compactions.")
}

func (m *Metrics) newRequestMetrics() {
	m.slow = m.counter("etcd_server_slow_apply_total", "Writes that took longer than --warning-apply-duration to apply, and reads that took longer to serve.")
	applied := m.histograms("etcd_server_apply_duration_seconds", "Time to apply a command.", doubling(0.0001, 20),
		"version", "op", "success")
	for op := range m.applied {
		m.applied[op].vec, m.applied[op].labels = applied, []string{"v3", apply.Op(op).String()}
	}
	m.read.vec = m.histograms("etcd_server_range_duration_seconds", "Time to read a range of keys from a read snapshot.", doubling(0.0001, 20), "success")
	requests := m.histograms("etcd_server_request_duration_seconds", "Time from the arrival of a request to its response.", doubling(0.001, 14),
		"type", "success")
	for kind := range m.requests {
		m.requests[kind].vec, m.requests[kind].labels = requests, []string{backend.RequestKind(kind).String()}
	}
	m.promoted = m.counter("etcd_server_learner_promote_successes", "Learners promoted while this member was the leader.")
	m.notPromoted = m.keep(prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "etcd_server_learner_promote_failures", Help: "Promotions refused while this member was the leader.",
	}, []string{"Reason"}))
}
