package edge

import (
	"context"

	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// serving serves one unary call and stores its response in x. conn may be nil.
type serving = func(ctx context.Context, x *Request, conn *connection) error

// answering serves a unary call whose response is one answer; see Edge.answer.
type answering = func(context.Context, *calls.Call) (*consensusv1.Answer, error)

// route says how the proxy serves one unary method of package api.
type route struct {
	// describe sets the fields of the call that say whether it reads or writes, and how much.
	describe describer
	// serve, if set, replaces the single call to a node.
	serve serving
}

type describer = func(call *calls.Call, table *routing.Table)

// routes returns the unary methods that the proxy serves, by name.
func (e *Edge) routes() map[string]route {
	return map[string]route{
		"Range":       {describe: describeRange, serve: e.read},
		"Put":         {describe: writes, serve: e.answer(e.write)},
		"DeleteRange": {describe: describeDelete, serve: e.answer(e.write)},
		"Txn":         {describe: describeTxn, serve: e.txn()},
		"Compact":     {describe: describeCompact, serve: e.answer(e.compact)},

		"LeaseGrant":      {describe: writes},
		"LeaseRevoke":     {describe: writes, serve: e.answer(e.permitted(e.config.Leases.Revoke))},
		"LeaseTimeToLive": {describe: describeTimeToLive, serve: e.answer(e.timeToLive)},
		"LeaseLeases":     {describe: describeLeases, serve: e.answer(e.config.Calls.DoOrLocal)},

		"MemberList":    {describe: describeMemberList, serve: e.answer(e.memberList)},
		"MemberAdd":     {describe: writes},
		"MemberRemove":  {describe: writes},
		"MemberUpdate":  {describe: writes},
		"MemberPromote": {describe: writes},

		"Status":     {describe: describeStatus, serve: e.answer(e.statusWithUnreachable)},
		"Alarm":      {describe: describeAlarm},
		"HashKV":     {describe: describeHash, serve: e.answer(e.config.Calls.DoOrLocal)},
		"Hash":       {describe: describeHash, serve: e.answer(e.config.Calls.DoOrLocal)},
		"Defragment": {describe: writes, serve: e.answer(e.permitted(defragment(e)))},
		"MoveLeader": {describe: ofMember},
		"Downgrade":  {describe: writes},
		"Changes":    {describe: reads},

		"Authenticate":         {describe: writes, serve: e.answer(e.authenticate)},
		"AuthStatus":           {describe: reads},
		"AuthDisable":          {describe: writes},
		"AuthEnable":           {describe: writes},
		"UserAdd":              {describe: writes},
		"UserGet":              {describe: reads},
		"UserList":             {describe: reads},
		"UserDelete":           {describe: writes},
		"UserChangePassword":   {describe: writes},
		"UserGrantRole":        {describe: writes},
		"UserRevokeRole":       {describe: writes},
		"RoleAdd":              {describe: writes},
		"RoleGet":              {describe: reads},
		"RoleList":             {describe: reads},
		"RoleDelete":           {describe: writes},
		"RoleGrantPermission":  {describe: writes},
		"RoleRevokePermission": {describe: writes},

		"ListChanges": {describe: describeListChanges},
		"ResolveTime": {describe: reads},

		"Import":       {describe: writes},
		"ImportStatus": {describe: reads},
	}
}

// streams returns the handlers of the streaming methods, by name.
func (e *Edge) streams() map[string]grpc.StreamHandler {
	return map[string]grpc.StreamHandler{
		"Watch":          e.withLeader(e.watch, e.config.Freshness.Lost),
		"LeaseKeepAlive": e.withLeader(e.keepAlive, func(context.Context) <-chan struct{} { return e.config.Topology.QuorumLost() }),
		"RangeStream":    e.streamed(consensusv1.Method_METHOD_RANGE_STREAM, describeRangeStream),
		"Snapshot":       e.streamed(consensusv1.Method_METHOD_SNAPSHOT, e.describeSnapshot),
	}
}

// answer returns a handler that responds with the answer of serve.
func (e *Edge) answer(serve answering) serving {
	return func(ctx context.Context, x *Request, conn *connection) error {
		reply, err := e.config.Fetcher.Do(ctx, &x.call, serve)
		if err == nil {
			x.respond(ctx, reply, conn, e.config.Buffers)
			reply.Release()
		}
		return err
	}
}

// txn returns the handler of Txn, which serves a read-only transaction like a Range.
func (e *Edge) txn() serving {
	write := e.answer(e.write)
	return func(ctx context.Context, x *Request, conn *connection) error {
		if x.call.Work.ReadsKeys() {
			return e.read(ctx, x, conn)
		}
		return write(ctx, x, conn)
	}
}

// timeToLive serves LeaseTimeToLive. Its header covers what the connection has seen and the proxy has acknowledged.
func (e *Edge) timeToLive(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	return e.config.Leases.TimeToLive(ctx, call, max(raiseOf(ctx)(0), e.acknowledged.Load()))
}

// memberList serves MemberList, which needs a quorum only if it is linearizable.
func (e *Edge) memberList(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	if wire.MemberListLinearizable(call.Request) {
		return e.config.Calls.Do(ctx, call)
	}
	return e.config.Calls.DoOrLocal(ctx, call)
}
