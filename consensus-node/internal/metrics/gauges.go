package metrics

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background/autodefrag"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/spacealarm"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// Sources are the parts of a node that are read when the metrics are scraped.
type Sources struct {
	MemberID   uint64
	QuotaBytes int64
	// Gates maps each feature gate to whether it is enabled.
	Gates  map[string]bool
	Raft   *raftnode.Node
	Packer *propose.Packer
	Views  *node.Views
	Levels peers.Levels
	Store  *store.Store
	Disk   *space.Monitor
	Defrag *autodefrag.Loop
	Alarms *spacealarm.Clearer

	HashChecker *peers.HashChecker
	Prober      *peers.Prober
}

// Register registers all metrics. It does nothing if registerer is nil.
func (m *Metrics) Register(registerer prometheus.Registerer, n *Sources) error {
	if registerer == nil {
		return nil
	}
	collectors := m.collectors
	gauge := func(name, help string, value func() float64) {
		collectors = append(collectors, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	counter := func(name, help string, value func() uint64) {
		collectors = append(collectors, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(value()) }))
	}
	fact := func(name, help, label, value string) {
		collectors = append(collectors, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: name, Help: help, ConstLabels: prometheus.Labels{label: value},
		}, func() float64 { return 1 }))
	}
	n.raftMetrics(gauge)
	n.failureMetrics(counter)
	n.comparisonMetrics(gauge)
	n.storeMetrics(gauge)
	n.diskMetrics(gauge)
	n.autoDefragMetrics(gauge, counter)
	fact("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.", "server_version", version.API)
	fact("etcd_cluster_version", "The cluster version that all members support.", "cluster_version", strings.TrimSuffix(version.ClusterAPI, ".0"))
	fact("etcd_server_go_version", "Which Go version is running.", "server_go_version", runtime.Version())
	fact("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
		"server_id", fmt.Sprintf("%x", n.MemberID))
	for _, c := range append(collectors, n) {
		if err := registerer.Register(c); err != nil {
			return fmt.Errorf("registering a metric of the node: %w", err)
		}
	}
	return m.Transport.Register(registerer)
}

func (n *Sources) failureMetrics(counter func(name, help string, value func() uint64)) {
	counter("etcd_server_proposals_failed_total", "Proposals that were rejected, lost or timed out.", n.Packer.Failed)
	counter("etcd_server_slow_read_indexes_total", "Read index requests without a response after half an election timeout.",
		func() uint64 { return n.Raft.Counts().SlowReads })
	counter("etcd_server_read_indexes_failed_total", "Batches of reads that timed out waiting for a read index.",
		func() uint64 { return n.Raft.Counts().FailedReads })
	counter("etcd_server_heartbeat_send_failures_total", "Heartbeats that this leader sent late, likely because its disk or CPU is overloaded.",
		func() uint64 { return n.Raft.Counts().LateHeartbeats })
}

func (n *Sources) comparisonMetrics(gauge func(name, help string, value func() float64)) {
	gauge("holdfast_members_diverged", "Running members that have applied other log entries than this one.",
		func() float64 { return float64(n.HashChecker.Differing()) })
	gauge("holdfast_history_conflict", "Whether a listed peer belongs to another cluster or generation. 1 if one does, 0 otherwise.",
		func() float64 { return truth(n.Prober.Findings().Conflict != "") })
}

func truth(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

func (n *Sources) raftMetrics(gauge func(name, help string, value func() float64)) {
	status := func(of func(raftnode.Status) float64) func() float64 {
		return func() float64 { return of(n.Raft.Status()) }
	}
	hasLeader := status(func(s raftnode.Status) float64 { return truth(s.Leader != 0) })
	gauge("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.", hasLeader) // a proxy in this process replaces it
	gauge("holdfast_raft_has_leader", "Whether this member hears a Raft leader. 1 if it does, 0 otherwise.", hasLeader)
	gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.",
		status(func(s raftnode.Status) float64 { return truth(s.Leader == n.MemberID) }))
	gauge("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.",
		status(func(s raftnode.Status) float64 { return truth(s.Learner) }))
	gauge("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.",
		status(func(s raftnode.Status) float64 { return float64(s.Commit) }))
	gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.",
		status(func(s raftnode.Status) float64 { return float64(s.Applied) }))
	gauge("holdfast_raft_term", "The current Raft term.", status(func(s raftnode.Status) float64 { return float64(s.Term) }))
	gauge("etcd_server_proposals_pending", "The current number of pending proposals to commit.",
		func() float64 { return float64(n.Packer.Pending()) })
	gauge("holdfast_feature_level", "Feature level of the stored data. A release that supports only a lower level cannot open it.",
		func() float64 { return float64(n.Levels.InUse()) })
	gauge("holdfast_feature_level_usable", "Highest feature level that is in use or that every member supports.",
		func() float64 { return float64(n.Levels.Usable()) })
	gauge("etcd_debugging_auth_revision", "The current revision of the users and roles.",
		n.state(func(v *apply.View) int64 { return int64(v.Auth.Revision()) }))
	gauge("holdfast_auth_enabled", "Whether auth is enabled. 1 if it is, 0 otherwise.", func() float64 {
		state := n.Views.Auth()
		return truth(state != nil && state.Enabled())
	})
	gauge("holdfast_raft_log_begins_index", "The first index that the log still holds.",
		func() float64 { return float64(n.Raft.LogBegins()) })
}

func (n *Sources) storeMetrics(gauge func(name, help string, value func() float64)) {
	store := n.Store
	gauge("etcd_mvcc_db_total_size_in_bytes", "Total size of the underlying database physically allocated in bytes.",
		func() float64 { return float64(store.Size()) })
	gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.",
		func() float64 { return float64(store.SizeInUse()) })
	gauge("etcd_mvcc_db_open_read_transactions", "Open read transactions of the database.",
		func() float64 { return float64(store.OpenReads()) })
	gauge("etcd_disk_defrag_inflight", "1 while the database is being defragmented.", func() float64 { return truth(store.Defragmenting()) })
	gauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.",
		func() float64 { return float64(n.QuotaBytes) })
	gauge("holdfast_store_compression_saved_bytes", "How much more the stored values would take without compression.",
		func() float64 { return float64(store.Saved()) })
	gauge("holdfast_store_pending_bytes", "Bytes of applied changes not yet committed to the database.",
		func() float64 { return float64(store.Pending()) })
	gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", n.state(func(v *apply.View) int64 { return v.KV.Keys() }))
	gauge("etcd_debugging_mvcc_current_revision", "The current revision of store.",
		n.state(func(v *apply.View) int64 { return v.KV.Revision() }))
	gauge("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.",
		n.state(func(v *apply.View) int64 { return max(0, v.KV.CompactRevision()) }))
	gauge("holdfast_lease_table_leases", "Current number of leases.", n.state(func(v *apply.View) int64 { return int64(v.Leases.Len()) }))
}

func (n *Sources) diskMetrics(gauge func(name, help string, value func() float64)) {
	gauge("holdfast_disk_space_low", "1 while this member is low on disk space.", func() float64 { return truth(n.Disk.State().Low) })
	gauge("holdfast_disk_free_bytes", "Free space on the volume of the data directory.",
		func() float64 { return float64(n.Disk.State().FreeBytes) })
	gauge("holdfast_disk_quorum_space_low", "1 while this member leads and refuses writes because no quorum has disk space.",
		func() float64 { return truth(n.Raft.WritesRestricted()) })
	gauge("holdfast_store_damaged", "1 while this member's database is known to be damaged.",
		func() float64 { return truth(n.Store.Damage() != nil) })
	gauge("holdfast_store_verified_timestamp_seconds", "Unix time of the last complete check of this member's database; 0 before the first.",
		func() float64 { return float64(max(0, n.Store.Verified().Unix())) })
}

// state returns a gauge function that reads the latest state, or 0 once the node has stopped.
func (n *Sources) state(of func(*apply.View) int64) func() float64 {
	return func() float64 {
		if state := n.Views.State(); state != nil {
			return float64(of(state))
		}
		return 0
	}
}

// Metrics whose label values are known only when they are scraped.
var (
	lagDesc = prometheus.NewDesc("holdfast_raft_peer_lag_entries",
		"Entries of the leader's log that a member has not acknowledged. Reported by the leader only.", []string{"peer"}, nil)
	alarmsDesc = prometheus.NewDesc("etcd_debugging_server_alarms", "1 for each active alarm.", []string{"server_id", "alarm_type"}, nil)
	gatesDesc  = prometheus.NewDesc("etcd_server_feature_enabled", "1 if a feature gate is enabled, 0 otherwise.", []string{"name", "stage"}, nil)

	standbyLagDesc = prometheus.NewDesc("holdfast_standby_lag_seconds",
		"How far this standby is behind its primary; +Inf while it has no complete copy. Only a standby reports it.",
		nil, nil)
	degradedDesc = prometheus.NewDesc("holdfast_member_degraded",
		"1 while this member is much slower than the others for this cause, and therefore does not lead or serve them.", []string{"cause"}, nil)
)

// raftTimeout limits the wait for the Raft loop, which may be blocked on the disk.
const raftTimeout = 200 * time.Millisecond

// Describe implements prometheus.Collector.
func (n *Sources) Describe(out chan<- *prometheus.Desc) {
	out <- lagDesc
	out <- alarmsDesc
	out <- gatesDesc
	out <- degradedDesc
	out <- standbyLagDesc
}

// Collect implements prometheus.Collector.
func (n *Sources) Collect(out chan<- prometheus.Metric) {
	one := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	for id, lag := range n.lags() {
		one(lagDesc, float64(lag), fmt.Sprintf("%x", id))
	}
	for _, cause := range []string{outlier.Disk, outlier.CPU, outlier.Network} {
		one(degradedDesc, truth(n.Raft.Degraded()[n.MemberID] == cause), cause)
	}
	for name, enabled := range n.Gates {
		one(gatesDesc, truth(enabled), name, "ALPHA")
	}
	for _, alarm := range n.Views.Alarms() {
		one(alarmsDesc, 1, fmt.Sprintf("%x", alarm.Member), alarm.Type.String())
	}
	if standby := n.Views.Standby(); standby != nil {
		lag := math.Inf(1)
		if standby.LagMs != nil {
			lag = float64(standby.GetLagMs()) / 1000
		}
		one(standbyLagDesc, lag)
	}
}

// lags returns how many entries each other member is behind. Only the leader knows.
func (n *Sources) lags() map[uint64]uint64 {
	ctx, cancel := context.WithTimeout(context.Background(), raftTimeout)
	defer cancel()
	peers, err := n.Raft.Peers(ctx)
	if err != nil {
		return nil
	}
	lags, last := map[uint64]uint64{}, peers[n.MemberID].Match
	for id, peer := range peers {
		if id != n.MemberID {
			lags[id] = max(last, peer.Match) - peer.Match
		}
	}
	return lags
}

func (n *Sources) autoDefragMetrics(gauge func(name, help string, value func() float64), counter func(name, help string, value func() uint64)) {
	counter("holdfast_auto_defrag_runs_total", "Automatic defragmentations that succeeded.", func() uint64 { return n.Defrag.Counts().Succeeded })
	counter("holdfast_auto_defrag_failures_total", "Automatic defragmentations that failed.", func() uint64 { return n.Defrag.Counts().Failed })
	gauge("holdfast_auto_defrag_waiting", "1 while an automatic defragmentation is due and waits for other members.",
		func() float64 { return truth(n.Defrag.Counts().Waiting) })
	counter("holdfast_auto_defrag_alarms_cleared_total", "NOSPACE alarms that this member cleared automatically.", n.Alarms.Cleared)
}
