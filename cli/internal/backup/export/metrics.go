package export

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// Metrics reports how far the bucket is behind the cluster.
type Metrics struct {
	active, lastSnapshot, lastGap prometheus.Gauge
	errors, storedBytes           prometheus.Counter

	started  time.Time
	follower atomic.Pointer[follow.Follower]
	// Every write up to revision, and every write before complete (in Unix nanoseconds), is restorable.
	revision, complete atomic.Int64
	problem            atomic.Pointer[error]
}

// NewMetrics registers the metrics.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	with := promauto.With(registry)
	gauge := func(name, help string) prometheus.GaugeOpts { return prometheus.GaugeOpts{Name: name, Help: help} }
	counter := func(name, help string) prometheus.Counter {
		return with.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m := &Metrics{
		started: time.Now(),
		active: with.NewGauge(gauge("holdfast_backup_active",
			"1 while this instance writes to the bucket, and 0 while it starts, is passive or has a fenced cluster.")),
		lastSnapshot: with.NewGauge(gauge("holdfast_backup_last_snapshot_timestamp_seconds", "Unix time of the newest snapshot in the bucket, or 0.")),
		lastGap:      with.NewGauge(gauge("holdfast_backup_last_gap_timestamp_seconds", "Unix time at which this process last had to start a new timeline or replace lost objects, or 0.")),
		errors:       counter("holdfast_backup_errors_total", "Failed operations on the bucket, and failed snapshots."),
		storedBytes:  counter("holdfast_backup_stored_bytes_total", "Bytes of segments and snapshots stored."),
	}
	with.NewGaugeFunc(gauge("holdfast_backup_last_success_timestamp_seconds", "Unix time before which every write is restorable, or 0."),
		func() float64 { return time.Duration(m.complete.Load()).Seconds() })
	with.NewGaugeFunc(gauge("holdfast_backup_lag_seconds", "Upper bound on the age of the oldest write that is not restorable."),
		func() float64 { return m.Lag().Seconds() })
	with.NewGaugeFunc(gauge("holdfast_backup_revision", "Last revision that is restorable, or 0."), func() float64 { return float64(m.revision.Load()) })
	with.NewGaugeFunc(gauge("holdfast_backup_lag_revisions", "Revisions that this instance has seen and that are not restorable."), func() float64 {
		if f := m.follower.Load(); f != nil {
			return float64(max(f.SourceRevision()-m.revision.Load(), 0))
		}
		return 0
	})
	return m
}

// Lag returns the time since the backup was last known to be complete, or else since the start.
func (m *Metrics) Lag() time.Duration {
	if complete := m.complete.Load(); complete != 0 {
		return max(time.Since(time.Unix(0, complete)), 0)
	}
	return time.Since(m.started)
}

// Problem returns why the backup may not be restorable, however small its lag, or nil.
func (m *Metrics) Problem() error {
	if problem := m.problem.Load(); problem != nil {
		return *problem
	}
	return nil
}

func (m *Metrics) setProblem(err error) { m.problem.Store(&err) }

// covered records that every write up to revision is restorable and, unless complete is zero, so is every
// write before that time.
func (m *Metrics) covered(revision int64, complete time.Time) {
	m.revision.Store(revision)
	if !complete.IsZero() {
		m.complete.Store(complete.UnixNano())
	}
}

func (m *Metrics) snapshotStored(at time.Time) {
	m.lastSnapshot.Set(time.Duration(at.UnixNano()).Seconds())
}

// lost records that the bucket has lost what it held.
func (m *Metrics) lost() {
	m.revision.Store(0)
	m.complete.Store(0)
	m.lastSnapshot.Set(0)
	m.lastGap.SetToCurrentTime()
}
