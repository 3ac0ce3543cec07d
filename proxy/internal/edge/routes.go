package edge

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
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
	// noServerTimeout, if set, reports whether the request may run until its client's deadline, as requests
	// that scan much data do in etcd.
	noServerTimeout func(request []byte) bool
	// large, if set, reports whether the response may be large.
	large func(request []byte) bool
}

// routes returns the unary methods that the proxy serves, by name.
func (e *Edge) routes() map[string]route {
	const write, linearizable = routing.Write, routing.Linearizable
	return map[string]route{
		"Range":       {classify: classifyRange, noServerTimeout: always, large: wire.RangeMany}, // see Edge.read
		"Put":         {class: write, serve: e.keys},
		"DeleteRange": {class: write, large: wire.DeleteMany, serve: e.keys},
		"Txn":         {classify: classifyTxn, noServerTimeout: wire.TxnReadOnly, large: wire.TxnMany, serve: e.keys},
		"Compact":     {class: write, noServerTimeout: wire.CompactPhysical},

		"LeaseGrant":      {class: write},
		"LeaseRevoke":     {class: write, serve: e.permitted(e.config.Leases.Revoke)},
		"LeaseTimeToLive": {class: linearizable, serve: e.config.Leases.TimeToLive},
		"LeaseLeases":     {class: linearizable, large: always, serve: e.orLocal},

		"MemberList":    {classify: classifyMemberList, serve: e.memberList},
		"MemberAdd":     {class: write},
		"MemberRemove":  {class: write},
		"MemberUpdate":  {class: write},
		"MemberPromote": {class: write},

		"Status":     {classify: classifyStatus, serve: e.statusWithUnreachable},
		"Alarm":      {classify: classifyAlarm},
		"HashKV":     {classify: ofMember, noServerTimeout: always, serve: e.orLocal},
		"Hash":       {classify: ofMember, noServerTimeout: always, serve: e.orLocal},
		"Defragment": {class: write, serve: e.permitted(defragment(e))},
		"MoveLeader": {classify: ofMember},
		"Downgrade":  {class: write},
		"Changes":    {class: linearizable},

		"Authenticate":         {class: write, serve: e.authenticate},
		"AuthStatus":           {class: linearizable, serve: e.orAuthOff(authStatus)},
		"AuthDisable":          {class: write, serve: e.orAuthOff(authDisable)},
		"AuthEnable":           {class: write},
		"UserAdd":              {class: write},
		"UserGet":              {class: linearizable},
		"UserList":             {class: linearizable},
		"UserDelete":           {class: write},
		"UserChangePassword":   {class: write},
		"UserGrantRole":        {class: write},
		"UserRevokeRole":       {class: write},
		"RoleAdd":              {class: write},
		"RoleGet":              {class: linearizable},
		"RoleList":             {class: linearizable},
		"RoleDelete":           {class: write},
		"RoleGrantPermission":  {class: write},
		"RoleRevokePermission": {class: write},

		"Import":       {class: write},
		"ImportStatus": {class: linearizable},
	}
}

// streams returns the handlers of the streaming methods, by name.
func (e *Edge) streams() map[string]grpc.StreamHandler {
	handlers := map[string]grpc.StreamHandler{
		"Watch":          e.withLeader(e.watch, e.config.Freshness.Lost),
		"LeaseKeepAlive": e.withLeader(e.keepAlive, func(context.Context) <-chan struct{} { return e.config.Monitor.Lost() }),
	}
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

// classifyTxn sends both writing and linearizable read-only transactions to the leader.
// Telling them apart would cost as much as routing the reads separately would save, unless
// there is a better node for them.
func classifyTxn(request []byte, table *routing.Table) routing.Class {
	if wire.TxnSerializable(request) {
		return routing.Serializable
	}
	if len(table.Preferred(true)) > 0 && wire.TxnReadOnly(request) {
		return routing.Linearizable
	}
	return routing.Write
}

// classifyAlarm routes a request to list alarms like a read. Its header then names this proxy's
// local member, which tools compare with the members named in the alarms.
// Members whose data differs may have no leader, and report their own alarms.
func classifyAlarm(request []byte, table *routing.Table) routing.Class {
	if wire.AlarmChanges(request) {
		return routing.Write
	}
	if !table.HasLeader() && slices.ContainsFunc(table.Nodes, func(n routing.Node) bool { return n.Unhealthy }) {
		return routing.Serializable
	}
	return routing.Linearizable
}

// classifyMemberList sends MemberList to the leader even if any member could serve it, because
// after a MemberAdd etcdctl 3.4 waits until the same member answers both Get and MemberList.
func classifyMemberList(request []byte, table *routing.Table) routing.Class {
	if wire.MemberListLinearizable(request) || table.Own == "" && reachesLeader(table) {
		return routing.Linearizable
	}
	return routing.Serializable
}

// ofMember routes calls that each etcd member answers for itself: to the local node, or to the
// leader if there is none. Like a read, MoveLeader is safe to retry at the next leader, where it is
// a no-op if that member is the target.
func ofMember(_ []byte, table *routing.Table) routing.Class {
	if table.Own != "" {
		return routing.Member
	}
	return routing.Linearizable
}

// classifyStatus sends Status to the local node, or else to the leader. If no leader is reachable,
// it uses any member, because that is when operators need Status most.
func classifyStatus(_ []byte, table *routing.Table) routing.Class {
	switch {
	case table.Own != "":
		return routing.Member
	case reachesLeader(table):
		return routing.Linearizable
	}
	return routing.Serializable
}

// reachesLeader reports whether the leader is reachable. Other members may know a leader that this
// proxy cannot reach.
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
