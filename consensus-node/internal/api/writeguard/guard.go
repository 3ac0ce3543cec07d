// Package writeguard rejects writes before they are proposed: when the quota or the disk is exhausted,
// or when an alarm bars them. It also raises this member's NOSPACE alarm, and keeps the cluster from
// clearing an alarm that a client has raised.
package writeguard

import (
	"errors"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// Guard checks writes before they are proposed. It is safe for concurrent use.
type Guard struct {
	MemberID uint64
	Node     *node.Node
	Raft     *raftnode.Node
	Packer   *propose.Packer
	// Store must not outgrow QuotaBytes. A negative value means no quota.
	Store      *store.Store
	QuotaBytes int64
	// Disk, if set, limits bursts of writes to what the volume can take.
	Disk *space.Monitor

	// admitting makes the check of the disk and the start of a write one step.
	admitting sync.Mutex

	mu      sync.Mutex
	waiting []func(error) // for the NOSPACE proposal in progress
	// overQuota counts the calls of RaiseNoSpace.
	overQuota atomic.Uint64

	// alarmOrder makes the check of an alarm request and its submission one step.
	alarmOrder sync.Mutex
	// clientAlarms counts the requests of clients to raise an alarm that await their outcome.
	clientAlarms atomic.Int64
}

func (g *Guard) isLeader() bool { return g.Raft.Status().Leader == g.MemberID }

// Limit returns the quota that is enforced. A standby has none, because the primary's quota bounds its data, and
// while it catches up it must hold both its old state and the new one.
func (g *Guard) Limit() int64 {
	if state := g.Node.State(); state != nil && migration.Active(state.Import) && migration.IsStandby(state.Import) {
		return quota.None
	}
	return g.QuotaBytes
}

// Full reports whether even the smallest write would exceed the quota, for longer than a compaction takes.
func (g *Guard) Full() bool { return g.Usage().Full(g.QuotaBytes) && g.staysFull(1) }

// staysFull reports whether a lack of space for cost bytes justifies the NOSPACE alarm. It does not while a
// compaction is still freeing pages: the alarm would outlast its cause, just after an operator has compacted
// and disarmed it. A compaction does not shrink the file, so the file's limit always counts.
func (g *Guard) staysFull(cost int64) bool {
	_, compact := g.Node.Revisions()
	limit := g.Limit()
	// Read the last commit before the sizes, which then include everything that it freed.
	if committed, err := g.Store.Meta(); err == nil && max(0, committed.FinishedCompact) < compact {
		limit = quota.None
	}
	return !g.Usage().Fits(limit, cost)
}

// Usage returns the database's sizes, including the changes that are not committed yet.
func (g *Guard) Usage() quota.Usage {
	pending := g.Store.PendingStored()
	return quota.Usage{InUse: g.Store.SizeInUse() + pending, File: g.Store.Size() + pending, FileMax: g.Store.SizeMax()}
}

// ErrFull means that a write exceeds this member's quota. The caller raises the NOSPACE alarm before it
// returns etcd's error to the client.
var ErrFull = errors.New("the write exceeds the quota")

// ErrCompacting means that a write exceeds this member's quota while a compaction is freeing space. The caller
// raises no alarm, and may check again after the compaction.
var ErrCompacting = errors.New("the write exceeds the quota until a compaction has finished")

// CheckSpace rejects a write while disks are low on space, or if its cost in bytes does not fit in the quota.
// As in etcd, it comes before the request is validated. Only the leader checks its own quota, since a
// follower redirects the write anyway. Low disk space raises no alarm, because it clears automatically.
func (g *Guard) CheckSpace(cost int64) error {
	if cost > 0 && g.Raft.WritesRestricted() {
		return rpctypes.ErrGRPCNoSpace
	}
	if g.Usage().Fits(g.Limit(), cost) || !g.isLeader() {
		return nil
	}
	if !g.staysFull(cost) {
		return ErrCompacting
	}
	return ErrFull
}

// Admit calls submit, which queues a write of cost bytes and must not block. It returns "too many requests" instead
// if the leader's disk cannot take the write on top of those in progress. Each check counts all writes that were
// admitted before it, however many arrive at once.
func (g *Guard) Admit(cost int64, submit func()) error {
	if cost > 0 && g.Disk != nil && g.Disk.Scarce() && g.isLeader() {
		g.admitting.Lock()
		defer g.admitting.Unlock()
		if !g.Disk.Admits(cost, int64(g.Packer.BacklogBytes())) {
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
	}
	submit()
	return nil
}

// CheckAlarms returns the error for a write that an active alarm bars, or nil. cost is the write's
// size as the quota counts it.
//
// Apply makes the binding decision on every node. This check only saves a log entry, and runs only on
// the leader: a follower may not know yet that an alarm was cleared, and redirects the write anyway.
func (g *Guard) CheckAlarms(method consensusv1.Method, cost int64) error {
	if alarms := g.Node.Alarms(); len(alarms) > 0 && g.isLeader() {
		return barred(alarms, method, cost)
	}
	return nil
}

// barred returns etcd's error for a write under the given alarms. CORRUPT bars all writes to keys and
// leases, so that the difference does not spread; reads, keepalives, member changes and alarms still
// work. NOSPACE bars only writes that use space, so that entries which apply would reject do not fill
// the disk.
func barred(alarms apply.Alarms, method consensusv1.Method, cost int64) error {
	if api.MethodByID(method).BarredByCorrupt && alarms.Has(pb.AlarmType_CORRUPT) {
		return rpctypes.ErrGRPCCorrupt
	}
	if cost > 0 && alarms.Has(pb.AlarmType_NOSPACE) {
		return rpctypes.ErrGRPCNoSpace
	}
	return nil
}
