package edge

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/methods"
)

// answering serves one unary call.
type answering = func(context.Context, *calls.Call) (*consensusv1.Answer, error)

// route says how the proxy serves one unary method of package methods.
type route struct {
	// class selects the node, unless classify derives it from the request and the routing table.
	class    routing.Class
	classify func(request []byte, table *routing.Table) routing.Class
	// serve, if set, replaces the single call to a node.
	serve answering
	// patient, if set, reports whether the request may run until its client's deadline, as requests
	// that scan much data do in etcd.
	patient func(request []byte) bool
	// large, if set, reports whether the response may be large.
	large func(request []byte) bool
}

// routes returns the unary methods that the proxy serves, by name.
func (e *Edge) routes() map[string]route {
	const write, linearizable = routing.Write, routing.Linearizable
	return map[string]route{
		"Range":       {classify: classifyRange, patient: always, large: wire.RangeMany},
		"Put":         {class: write},
		"DeleteRange": {class: write, large: wire.DeleteMany},
		"Txn":         {classify: classifyTxn, patient: wire.TxnReadOnly, large: wire.TxnMany},
		"Compact":     {class: write, patient: wire.CompactPhysical},

		"LeaseGrant":      {class: write},
		"LeaseRevoke":     {class: write, serve: e.config.Leases.Revoke},
		"LeaseTimeToLive": {class: linearizable, serve: e.config.Leases.TimeToLive},
		"LeaseLeases":     {class: linearizable, large: always, serve: e.orLocal},

		"MemberList":    {classify: classifyMemberList, serve: e.memberList},
		"MemberAdd":     {class: write},
		"MemberRemove":  {class: write},
		"MemberUpdate":  {class: write},
		"MemberPromote": {class: write},

		"Status":     {classify: classifyStatus, serve: e.statusWithUnreachable},
		"Alarm":      {classify: classifyAlarm},
		"HashKV":     {classify: ofMember, patient: always, serve: e.orLocal},
		"Hash":       {classify: ofMember, patient: always, serve: e.orLocal},
		"Defragment": {class: write, serve: defragment(e)},
		"MoveLeader": {classify: ofMember},
		"Downgrade":  {class: write},

		"Authenticate": {serve: validated(&pb.AuthenticateRequest{}, e.authenticate)},
		"AuthDisable":  {serve: validated(&pb.AuthDisableRequest{}, e.headed(authDisable))},
		"AuthStatus":   {serve: validated(&pb.AuthStatusRequest{}, e.headed(authStatus))},
	}
}

// streams returns the handlers of the streaming methods, by name.
func (e *Edge) streams() map[string]grpc.StreamHandler {
	handlers := map[string]grpc.StreamHandler{"Watch": e.whileLed(e.watch), "LeaseKeepAlive": e.whileLed(e.keepAlive)}
	for _, r := range streams() {
		handlers[methods.ByID(r.method).Name] = func(_ any, stream grpc.ServerStream) error { return e.serveStreamed(r, stream) }
	}
	return handlers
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

// orLocal serves a read that etcd also answers without a quorum.
func (e *Edge) orLocal(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	return e.config.Calls.DoOrLocal(ctx, e.config.Monitor, call)
}

// memberList serves MemberList, which needs a quorum only if it is linearizable.
func (e *Edge) memberList(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	if wire.MemberListLinearizable(call.Request) {
		return e.config.Calls.Do(ctx, call)
	}
	return e.orLocal(ctx, call)
}
