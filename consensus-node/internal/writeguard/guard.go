// Package writeguard rejects writes before they are proposed: when the quota or the disk is exhausted,
// or when an alarm bars them. It also raises this member's NOSPACE alarm.
package writeguard

import (
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/quota"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/methods"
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
	// DiskAdmits, if set, reports whether the disk can take a write on top of those in progress.
	DiskAdmits func(cost int64) bool

	mu      sync.Mutex
	waiting []func(error) // for the NOSPACE proposal in progress
}

func (g *Guard) isLeader() bool { return g.Raft.Status().Leader == g.MemberID }

// Full tells whether not even the smallest write fits any more.
func (g *Guard) Full() bool { return g.usage().Full(g.QuotaBytes) }

func (g *Guard) usage() quota.Usage {
	pending := g.Store.Pending()
	return quota.Usage{InUse: g.Store.SizeInUse() + pending, File: g.Store.Size() + pending, FileMax: g.Store.SizeMax()}
}

// ErrFull says that a write does not fit on this member, which is to be told to everybody before the write gets etcd's error.
var ErrFull = errors.New("the write exceeds the quota")

// CheckSpace refuses a write of a cost that does not fit, before anything else is looked at, as etcd does. What this node would
// not propose anyway is refused elsewhere. Only the quota raises an alarm: a lack of disk space ends by itself.
func (g *Guard) CheckSpace(cost int64) error {
	if cost > 0 && g.Raft.WritesRestricted() {
		return rpctypes.ErrGRPCNoSpace
	}
	if admits := g.DiskAdmits; cost > 0 && admits != nil && !admits(cost) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	if g.usage().Fits(g.QuotaBytes, cost) || !g.isLeader() {
		return nil
	}
	return ErrFull
}

// alarmed returns why a write may not be proposed while alarms are raised, or nil.
//
// Apply is what refuses such a write for certain, on every node alike. This refuses it before it costs an entry of the log, and only on the
// leader: another node may not have heard yet that an alarm was taken back, and sends the write on anyway.
// cost is what it may add to the database, as the quota reckons.
func (g *Guard) CheckAlarms(method consensusv1.Method, cost int64) error {
	if alarms := g.Node.Alarms(); len(alarms) > 0 && g.isLeader() {
		return barred(alarms, method, cost)
	}
	return nil
}

// barred gives etcd's answer to a call under the alarms that are raised. With a corrupt member nothing may be written, so that the difference
// does not spread; reads, keepalives and everything about members and alarms go on. With a member that has no space what takes space may
// not be written, and what frees it goes on; so a disk that is nearly full is not filled up by entries that apply would refuse.
func barred(alarms apply.Alarms, method consensusv1.Method, cost int64) error {
	if methods.ByID(method).BarredByCorrupt && alarms.Has(pb.AlarmType_CORRUPT) {
		return rpctypes.ErrGRPCCorrupt
	}
	if cost > 0 && alarms.Has(pb.AlarmType_NOSPACE) {
		return rpctypes.ErrGRPCNoSpace
	}
	return nil
}
