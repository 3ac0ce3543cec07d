package edge

import (
	"slices"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

func writes(call *calls.Call, _ *routing.Table) { call.Class = routing.Write }

func reads(call *calls.Call, _ *routing.Table) { call.Class = routing.Linearizable }

// readsKeys describes a read of keys. As in etcd, it may run until its client's deadline.
func readsKeys(call *calls.Call, serializable, many bool) {
	call.Class, call.Work, call.Large, call.NoServerTimeout = routing.Linearizable, routing.Key, many, true
	if serializable {
		call.Class = routing.Serializable
	}
	if many {
		call.Work = routing.Range
	}
}

func describeRange(call *calls.Call, _ *routing.Table) {
	readsKeys(call, wire.RangeSerializable(call.Request), wire.RangeMany(call.Request))
}

func describeTxn(call *calls.Call, _ *routing.Table) {
	if many := wire.TxnMany(call.Request); wire.TxnReadOnly(call.Request) {
		readsKeys(call, wire.TxnSerializable(call.Request), many)
	} else {
		call.Class, call.Large = routing.Write, many
	}
}

func describeDelete(call *calls.Call, _ *routing.Table) {
	call.Class, call.Large = routing.Write, wire.DeleteMany(call.Request)
}

func describeCompact(call *calls.Call, _ *routing.Table) {
	call.Class, call.NoServerTimeout = routing.Write, wire.CompactPhysical(call.Request)
}

func describeLeases(call *calls.Call, _ *routing.Table) {
	call.Class, call.Large = routing.Linearizable, true
}

// describeListChanges describes a scan of a range, which may run until its client's deadline.
func describeListChanges(call *calls.Call, _ *routing.Table) {
	call.Class, call.Large, call.NoServerTimeout = routing.Linearizable, true, true
}

// describeAlarm routes a request to list alarms like a read. Its header then names this proxy's
// local member, which tools compare with the members named in the alarms.
// Members whose data differs may have no leader, and report their own alarms.
func describeAlarm(call *calls.Call, table *routing.Table) {
	switch {
	case wire.AlarmChanges(call.Request), table.HasLeader() && !table.ReachesLeader(): // `endpoint health` must fail where writes do
		call.Class = routing.Write
	case !table.HasLeader() && slices.ContainsFunc(table.Nodes, func(n routing.Node) bool { return n.Unhealthy }):
		call.Class = routing.Serializable
	default:
		call.Class = routing.Linearizable
	}
}

// describeMemberList routes MemberList like a linearizable Get even if any member could serve it, because
// after a MemberAdd etcdctl 3.4 waits until the same member answers both.
func describeMemberList(call *calls.Call, table *routing.Table) {
	call.Class = routing.Serializable
	if wire.MemberListLinearizable(call.Request) || table.Own == "" && table.ReachesLeader() {
		call.Class = routing.Linearizable
		allowFollower(call, table)
	}
}

// describeTimeToLive keeps a list of keys at one member, because it may be large.
func describeTimeToLive(call *calls.Call, table *routing.Table) {
	call.Class = routing.Linearizable
	if !wire.TimeToLiveKeys(call.Request) {
		allowFollower(call, table)
	}
}

// allowFollower lets a follower in the proxy's zone serve a small linearizable read.
func allowFollower(call *calls.Call, table *routing.Table) {
	if table.Own == "" && table.Zone != "" {
		call.Work = routing.Barrier
	}
}

// ofMember routes calls that each etcd member answers for itself: to the local node, or to the
// leader if there is none. Like a read, MoveLeader is safe to retry at the next leader, where it is
// a no-op if that member is the target.
func ofMember(call *calls.Call, table *routing.Table) {
	call.Class = routing.Linearizable
	if table.Own != "" {
		call.Class = routing.Member
	}
}

func describeHash(call *calls.Call, table *routing.Table) {
	ofMember(call, table)
	call.NoServerTimeout = true
}

// describeStatus is ofMember, but uses any member if no leader is reachable, because that is when operators
// need Status most.
func describeStatus(call *calls.Call, table *routing.Table) {
	if ofMember(call, table); call.Class != routing.Member && !table.ReachesLeader() {
		call.Class = routing.Serializable
	}
}
