package metrics

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// LogSynced records an fsync of the Raft log.
func (m *Metrics) LogSynced(took time.Duration) { m.walSync.Observe(took.Seconds()) }

// LogWritten records a write to the Raft log.
func (m *Metrics) LogWritten(bytes int, took time.Duration) {
	m.walWrite.Observe(took.Seconds())
	m.walBytes.Add(float64(bytes))
}

// Committed records a database commit.
func (m *Metrics) Committed(times store.CommitTimes) {
	m.commit.Observe(times.Whole.Seconds())
	m.rebalance.Observe(times.Rebalance.Seconds())
	m.spill.Observe(times.Spill.Seconds())
	m.write.Observe(times.Write.Seconds())
}

// Defragmented records a defragmentation.
func (m *Metrics) Defragmented(took time.Duration) { m.defragment.Observe(took.Seconds()) }

// SnapshotClosed records how long a database snapshot was open.
func (m *Metrics) SnapshotClosed(open time.Duration) { m.dbSnapshot.Observe(open.Seconds()) }

// LeaderChanged counts a change of leader.
func (m *Metrics) LeaderChanged() { m.changes.Inc() }

// Command implements node.Observer.
func (m *Metrics) Command(op apply.Op, failed bool, took time.Duration) {
	m.applied[op].observe(failed, took)
	if took > m.slowAfter {
		m.slow.Inc()
	}
}

// Applied implements node.Observer.
func (m *Metrics) Applied(ops mvcc.Ops, leases []*feedv1.LeaseChange) {
	m.Ops(ops)
	for _, change := range leases {
		switch c := change.GetChange().(type) {
		case *feedv1.LeaseChange_Granted:
			m.granted.Inc()
			m.ttl.Observe(float64(c.Granted.GetTtlS()))
		case *feedv1.LeaseChange_Revoked:
			m.revoked.Add(float64(len(c.Revoked.GetIds())))
		}
	}
}

// Ops implements backend.Observer.
func (m *Metrics) Ops(ops mvcc.Ops) {
	add := func(to interface{ Add(value float64) }, n int) {
		if n > 0 {
			to.Add(float64(n))
		}
	}
	add(m.ranges, ops.Ranges)
	add(m.puts, ops.Puts)
	add(m.deletes, ops.Deletes)
	add(m.txns, ops.Txns)
	add(m.putBytes, ops.PutBytes)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// CompactStep implements node.Observer.
func (m *Metrics) CompactStep(took time.Duration) { m.compactPause.Observe(milliseconds(took)) }

// Compacted implements node.Observer.
func (m *Metrics) Compacted(took time.Duration, dropped int) {
	m.compactTotal.Observe(milliseconds(took))
	m.compactKeys.Add(float64(dropped))
	m.compactLast.SetToCurrentTime()
}

// Installing implements node.Observer.
func (m *Metrics) Installing(now bool) { m.installing.Set(truth(now)) }

// Request implements backend.Observer.
func (m *Metrics) Request(kind backend.RequestKind, failed bool, took time.Duration, exemplar trace.TraceID) {
	stage.Observe(m.requests[kind].series(failed), took, exemplar)
	if (kind == backend.RequestRange || kind == backend.RequestReadonlyTxn) && took > m.slowAfter {
		m.slow.Inc()
	}
}

// Ranged implements backend.Observer.
func (m *Metrics) Ranged(failed bool, took time.Duration) {
	m.ranges.Inc()
	m.read.observe(failed, took)
}

// Hashed implements backend.Observer.
func (m *Metrics) Hashed(keys bool, took time.Duration) {
	if keys {
		m.hashRev.Observe(took.Seconds())
		return
	}
	m.hash.Observe(took.Seconds())
}

// Promoted implements backend.Observer.
func (m *Metrics) Promoted(refusal string) {
	if refusal != "" {
		m.notPromoted.WithLabelValues(refusal).Inc()
		return
	}
	m.promoted.Inc()
}
