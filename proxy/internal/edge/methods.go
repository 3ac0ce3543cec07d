package edge

import (
	"context"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// rpc is one unary method of etcd's API.
type rpc struct {
	service, name string
	method        consensusv1.Method
	class         routing.Class
	// classify, if set, looks at the request (and at the table) for the class.
	classify func(request []byte, table *routing.Table) routing.Class
	// steps, if set, serves what is more than one call.
	steps func(e *Edge) func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error)
	// patient, if set, tells whether the request may take any time, so that only its client's deadline ends it: what goes through much data
	// takes what it takes, as in etcd.
	patient func(request []byte) bool
	// large, if set, tells whether the answer may be large.
	large func(request []byte) bool
}

// Names of etcd's services.
const (
	serviceKV          = "etcdserverpb.KV"
	serviceWatch       = "etcdserverpb.Watch"
	serviceLease       = "etcdserverpb.Lease"
	serviceCluster     = "etcdserverpb.Cluster"
	serviceMaintenance = "etcdserverpb.Maintenance"
)

// rpcs are the unary methods that pass to the consensus tier; whether it serves them is its business. What is not
// listed here, in auth.go or in streams gets gRPC's own Unimplemented.
func rpcs() []rpc {
	const w, l = routing.Write, routing.Linearizable
	return []rpc{
		{service: serviceKV, name: "Range", method: consensusv1.Method_METHOD_RANGE, classify: classifyRange, patient: always, large: wire.RangeMany},
		{service: serviceKV, name: "Put", method: consensusv1.Method_METHOD_PUT, class: w},
		{service: serviceKV, name: "DeleteRange", method: consensusv1.Method_METHOD_DELETE_RANGE, class: w, large: wire.DeleteMany},
		{
			service: serviceKV, name: "Txn", method: consensusv1.Method_METHOD_TXN, classify: classifyTxn,
			patient: wire.TxnReadOnly, large: wire.TxnMany,
		},
		{service: serviceKV, name: "Compact", method: consensusv1.Method_METHOD_COMPACT, class: w, patient: wire.CompactPhysical},

		{service: serviceLease, name: "LeaseGrant", method: consensusv1.Method_METHOD_LEASE_GRANT, class: w},
		{service: serviceLease, name: "LeaseRevoke", method: consensusv1.Method_METHOD_LEASE_REVOKE, class: w, steps: revoke},
		{
			service: serviceLease, name: "LeaseTimeToLive", method: consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE,
			class: l, steps: timeToLive,
		},
		{service: serviceLease, name: "LeaseLeases", method: consensusv1.Method_METHOD_LEASE_LEASES, class: l, large: always, steps: orLocal},

		{
			service: serviceCluster, name: "MemberList", method: consensusv1.Method_METHOD_MEMBER_LIST,
			classify: classifyMemberList, steps: memberList,
		},
		{service: serviceCluster, name: "MemberAdd", method: consensusv1.Method_METHOD_MEMBER_ADD, class: w},
		{service: serviceCluster, name: "MemberRemove", method: consensusv1.Method_METHOD_MEMBER_REMOVE, class: w},
		{service: serviceCluster, name: "MemberUpdate", method: consensusv1.Method_METHOD_MEMBER_UPDATE, class: w},
		{service: serviceCluster, name: "MemberPromote", method: consensusv1.Method_METHOD_MEMBER_PROMOTE, class: w},

		{service: serviceMaintenance, name: "Status", method: consensusv1.Method_METHOD_STATUS, classify: classifyStatus, steps: statusWithUnreachable},
		{service: serviceMaintenance, name: "Alarm", method: consensusv1.Method_METHOD_ALARM, classify: classifyAlarm},
		{service: serviceMaintenance, name: "HashKV", method: consensusv1.Method_METHOD_HASH_KV, classify: ofMember, patient: always, steps: orLocal},
		{service: serviceMaintenance, name: "Hash", method: consensusv1.Method_METHOD_HASH, classify: ofMember, patient: always, steps: orLocal},
		{service: serviceMaintenance, name: "Defragment", method: consensusv1.Method_METHOD_DEFRAGMENT, class: w, steps: defragment},
		{service: serviceMaintenance, name: "MoveLeader", method: consensusv1.Method_METHOD_MOVE_LEADER, classify: ofMember},
		{service: serviceMaintenance, name: "Downgrade", method: consensusv1.Method_METHOD_DOWNGRADE, class: w},
	}
}

func always([]byte) bool { return true }

func classifyRange(request []byte, table *routing.Table) routing.Class {
	switch {
	case wire.RangeSerializable(request):
		return routing.Serializable
	case table.SpareLeader:
		return routing.Spread
	}
	return routing.Linearizable
}

// classifyTxn sends to the leader what writes, and what reads linearizably too: to tell those apart costs as much as it would save.
func classifyTxn(request []byte, _ *routing.Table) routing.Class {
	if wire.TxnSerializable(request) {
		return routing.Serializable
	}
	return routing.Write
}

// classifyAlarm has the list of alarms come from where a read does: its header names the member beside this proxy, which tools compare with the
// members that the alarms name.
func classifyAlarm(request []byte, _ *routing.Table) routing.Class {
	if wire.AlarmChanges(request) {
		return routing.Write
	}
	return routing.Linearizable
}

// classifyMemberList sends MemberList to the leader also where any member would do: etcdctl 3.4 waits after a MemberAdd until Get and MemberList
// are answered by the same one.
func classifyMemberList(request []byte, table *routing.Table) routing.Class {
	if wire.MemberListLinearizable(request) || table.Own == "" && reachesLeader(table) {
		return routing.Linearizable
	}
	return routing.Serializable
}

// ofMember is for what each member of etcd answers for itself: a proxy asks its own node, or the leader if it has none. MoveLeader may be
// asked again of the next leader as a read may: it has nothing to do if that is the one to lead.
func ofMember(_ []byte, table *routing.Table) routing.Class {
	if table.Own != "" {
		return routing.Member
	}
	return routing.Linearizable
}

// classifyStatus sends Status to the proxy's own node or to the leader, and to any member while there is none: that is when
// people ask.
func classifyStatus(_ []byte, table *routing.Table) routing.Class {
	switch {
	case table.Own != "":
		return routing.Member
	case reachesLeader(table):
		return routing.Linearizable
	}
	return routing.Serializable
}

// reachesLeader tells whether the leader can be asked: others may know one that this proxy is cut off from.
func reachesLeader(table *routing.Table) bool {
	_, ok := table.Route(routing.Linearizable, 0, "")
	return ok
}

func revoke(e *Edge) func(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	return e.config.Leases.Revoke
}

func timeToLive(e *Edge) func(context.Context, *calls.Call) (*consensusv1.Answer, error) {
	return e.config.Leases.TimeToLive
}

// orLocal serves a read that etcd also answers without a quorum.
func orLocal(e *Edge) answering {
	return func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
		return e.config.Calls.DoOrLocal(ctx, e.config.Monitor, call)
	}
}

// memberList serves MemberList, which needs a quorum only if it is linearizable.
func memberList(e *Edge) answering {
	return func(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
		if wire.MemberListLinearizable(call.Request) {
			return e.config.Calls.Do(ctx, call)
		}
		return e.config.Calls.DoOrLocal(ctx, e.config.Monitor, call)
	}
}
