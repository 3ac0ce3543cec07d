package request

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/membership"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// handler serves one method. A unary method has parse, and a method with a streamed response has stream.
type handler struct {
	parse  parseFunc
	stream func(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error
	// readKind and writeKind label the latency of calls that read and of calls that write.
	readKind, writeKind backend.RequestKind
}

// parseFunc validates a call as etcd's API layer does, in the same order, and returns its work.
type parseFunc func(*consensusv1.Call) (work, error)

// newHandlers returns the handler table, indexed by method.
func (d *Dispatcher) newHandlers(m *maintenance.Service, a *authorize.Service) []handler {
	p := &parser{backend: d.backend, guard: d.guard, maintenance: m, auth: a, ids: newIDSource(d.backend.MemberID)}
	return []handler{
		consensusv1.Method_METHOD_RANGE:        {parse: parseRange, readKind: backend.RequestRange},
		consensusv1.Method_METHOD_RANGE_STREAM: {stream: d.sendRange},
		consensusv1.Method_METHOD_PUT:          {parse: p.put, writeKind: backend.RequestPut},
		consensusv1.Method_METHOD_DELETE_RANGE: {parse: decoded(p.deleteRange), writeKind: backend.RequestDeleteRange},
		consensusv1.Method_METHOD_TXN:          {parse: p.txn, readKind: backend.RequestReadonlyTxn, writeKind: backend.RequestTxn},
		consensusv1.Method_METHOD_COMPACT:      {parse: decoded(p.compact), writeKind: backend.RequestCompaction},

		consensusv1.Method_METHOD_LEASE_GRANT:        {parse: decoded(p.grant), writeKind: backend.RequestLeaseGrant},
		consensusv1.Method_METHOD_LEASE_REVOKE:       {parse: decoded(p.revoke), writeKind: backend.RequestLeaseRevoke},
		consensusv1.Method_METHOD_BLOCK_AND_REVOKE:   {parse: decoded(blockAndRevoke)},
		consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE: {parse: decoded(p.timeToLive)},
		consensusv1.Method_METHOD_LEASE_LEASES:       {parse: decoded(p.leases)},

		consensusv1.Method_METHOD_MEMBER_LIST:    {parse: decoded(p.memberList)},
		consensusv1.Method_METHOD_MEMBER_ADD:     {parse: memberChange(membership.Add)},
		consensusv1.Method_METHOD_MEMBER_REMOVE:  {parse: memberChange(membership.Remove)},
		consensusv1.Method_METHOD_MEMBER_UPDATE:  {parse: memberChange(membership.Update)},
		consensusv1.Method_METHOD_MEMBER_PROMOTE: {parse: memberChange(membership.Promote)},

		consensusv1.Method_METHOD_ALARM:       {parse: decoded(p.alarm), writeKind: backend.RequestAlarm},
		consensusv1.Method_METHOD_STATUS:      {parse: decoded(p.status)},
		consensusv1.Method_METHOD_MOVE_LEADER: {parse: longRead(m.MoveLeader)},
		consensusv1.Method_METHOD_HASH:        {parse: task(m.Hash)},
		consensusv1.Method_METHOD_HASH_KV:     {parse: task(m.HashKV)},
		consensusv1.Method_METHOD_DEFRAGMENT:  {parse: task(m.Defragment)},
		consensusv1.Method_METHOD_DOWNGRADE:   {parse: task(m.Downgrade)},
		consensusv1.Method_METHOD_CHANGES:     {parse: decoded(p.changes)},
		consensusv1.Method_METHOD_SNAPSHOT:    {stream: m.Snapshot},

		consensusv1.Method_METHOD_AUTHENTICATE:           {parse: decoded(p.authenticate)},
		consensusv1.Method_METHOD_AUTH_DISABLE:           {parse: p.authDisable()},
		consensusv1.Method_METHOD_AUTH_ENABLE:            {parse: authChange[pb.AuthEnableRequest](p)},
		consensusv1.Method_METHOD_USER_ADD:               {parse: authChange[pb.AuthUserAddRequest](p)},
		consensusv1.Method_METHOD_USER_DELETE:            {parse: authChange[pb.AuthUserDeleteRequest](p)},
		consensusv1.Method_METHOD_USER_CHANGE_PASSWORD:   {parse: authChange[pb.AuthUserChangePasswordRequest](p)},
		consensusv1.Method_METHOD_USER_GRANT_ROLE:        {parse: authChange[pb.AuthUserGrantRoleRequest](p)},
		consensusv1.Method_METHOD_USER_REVOKE_ROLE:       {parse: authChange[pb.AuthUserRevokeRoleRequest](p)},
		consensusv1.Method_METHOD_ROLE_ADD:               {parse: authChange[pb.AuthRoleAddRequest](p)},
		consensusv1.Method_METHOD_ROLE_DELETE:            {parse: authChange[pb.AuthRoleDeleteRequest](p)},
		consensusv1.Method_METHOD_ROLE_GRANT_PERMISSION:  {parse: authChange[pb.AuthRoleGrantPermissionRequest](p)},
		consensusv1.Method_METHOD_ROLE_REVOKE_PERMISSION: {parse: authChange[pb.AuthRoleRevokePermissionRequest](p)},
		consensusv1.Method_METHOD_AUTH_STATUS:            {parse: authRead(p, authStatus)},
		consensusv1.Method_METHOD_USER_GET:               {parse: authRead(p, userGet)},
		consensusv1.Method_METHOD_USER_LIST:              {parse: authRead(p, userList)},
		consensusv1.Method_METHOD_ROLE_GET:               {parse: authRead(p, roleGet)},
		consensusv1.Method_METHOD_ROLE_LIST:              {parse: authRead(p, roleList)},

		consensusv1.Method_METHOD_LIST_CHANGES: {parse: decoded(d.listChanges)},
		consensusv1.Method_METHOD_RESOLVE_TIME: {parse: decoded(p.resolveTime)},

		consensusv1.Method_METHOD_IMPORT:        {parse: decoded(p.importStep)},
		consensusv1.Method_METHOD_IMPORT_STATUS: {parse: decoded(importStatus)},

		consensusv1.Method_METHOD_READ_BARRIER:  {parse: p.barrier},
		consensusv1.Method_METHOD_CHECK:         {parse: d.parseCheck},
		consensusv1.Method_METHOD_AUTHORIZE:     {parse: d.parseAuthorize},
		consensusv1.Method_METHOD_EXTEND_TOKENS: {parse: decoded(extendTokens)},
		consensusv1.Method_METHOD_ROOT:          {parse: d.parseAuthorize},
	}
}

// handler returns the zero handler for a method that this version does not know.
func (d *Dispatcher) handler(method consensusv1.Method) handler {
	if method < 0 || int(method) >= len(d.handlers) {
		return handler{}
	}
	return d.handlers[method]
}

func (d *Dispatcher) parse(call *consensusv1.Call) (work, error) { return d.parserOf(call)(call) }

// parserOf returns the function that parses a call.
func (d *Dispatcher) parserOf(call *consensusv1.Call) parseFunc {
	if parse := d.handler(call.GetMethod()).parse; parse != nil {
		return parse
	}
	return parseUnknown
}

func parseUnknown(call *consensusv1.Call) (work, error) {
	return work{}, status.Errorf(codes.Unimplemented, "%s is not supported by this consensus-node", call.GetMethod())
}

// parseCheck parses another call without running it. It reports only errors in the request itself,
// because this member's alarms may be out of date.
func (d *Dispatcher) parseCheck(call *consensusv1.Call) (work, error) {
	checked := &consensusv1.Call{Method: call.GetChecked(), Request: call.GetRequest()}
	var err error
	if checked.GetMethod() == consensusv1.Method_METHOD_RANGE_STREAM {
		_, err = parseRangeStream(checked)
	} else {
		_, err = d.parse(checked)
	}
	return work{read: func(ctx context.Context, _ *node.View) (proto.Message, error) {
		if err != nil && !errors.Is(err, writeguard.ErrFull) {
			fault := d.backend.Failed(ctx, checked, err)
			if code := codes.Code(fault.GetCode()); code == codes.InvalidArgument || code == codes.Internal { // Internal means undecodable
				return fault, nil
			}
		}
		return &consensusv1.Answer{}, nil
	}}, nil
}

// readFunc computes a response from a read snapshot, and taskFunc a response that needs no snapshot.
type (
	readFunc func(ctx context.Context, view *node.View) (proto.Message, error)
	taskFunc func(ctx context.Context) (proto.Message, error)
)

// revisionOf returns the revision that a response shows to the client, or 0.
func revisionOf(response proto.Message) int64 {
	if barrier, ok := response.(*consensusv1.ReadBarrierResponse); ok {
		return barrier.GetRevision()
	}
	return backend.HeaderOf(response).GetRevision()
}

// work is a parsed call: a write, a read, a task, a member change or a call of the Auth service.
type work struct {
	write     *journalv1.Command
	exclusive bool
	cost      int64 // of the write, in bytes as the quota counts them
	full      error // why the write exceeds the quota; see overQuota
	// leased lists the keys that the write may attach to leases; see leaseSizes.
	leased []leasedKey
	// returns, if set, loads the same keys and values as the write; see submitLoading.
	returns *pb.TxnRequest
	// after, if set, runs after apply with the write's error, and returns the error for the client.
	after func(ctx context.Context, outcome error) error

	// A read sets either keys or read.
	keys   keyRead
	read   readFunc
	linear bool
	// task is long-running work on this member.
	task taskFunc
	// long gives a read its own goroutine. For a keyRead, the number of keys decides instead.
	long bool
	// memory, if set, returns the bytes that a long read needs to build and encode its response.
	memory func(*node.View) int64

	// change is a change of the member list.
	change *membership.Change
	// block is a request to a lease's owner, after which the lease is revoked.
	block *leasev1.KeepAliveBatch
	// serve runs on its own goroutine until the call's timeout, and returns the answer.
	serve func(context.Context, authorize.Identity) *consensusv1.Answer
}

// clone returns a copy for another goroutine, so that the work of an ordinary call can stay on its stack.
func (w *work) clone() *work { return new(*w) }

// decoded adapts a function that takes the decoded request.
func decoded[T any, M backend.Message[T]](parse func(*consensusv1.Call, M) (work, error)) parseFunc {
	return func(call *consensusv1.Call) (work, error) {
		request, err := backend.Decode[T, M](call)
		if err != nil {
			return work{}, err
		}
		return parse(call, request)
	}
}

// longRead adapts a method that runs on this member's current read snapshot and may block.
func longRead[T any, M backend.Message[T]](run func(context.Context, M, *node.View) (proto.Message, error)) parseFunc {
	return decoded(func(_ *consensusv1.Call, request M) (work, error) {
		read := func(ctx context.Context, view *node.View) (proto.Message, error) { return run(ctx, request, view) }
		return work{read: read, long: true}, nil
	})
}

// task adapts a method that does long-running work on this member.
func task[T any, M backend.Message[T]](run func(context.Context, *consensusv1.Call, M) (proto.Message, error)) parseFunc {
	return decoded(func(call *consensusv1.Call, request M) (work, error) {
		return work{task: func(ctx context.Context) (proto.Message, error) { return run(ctx, call, request) }}, nil
	})
}

// memberChange adapts a constructor of package membership.
func memberChange[T any, M backend.Message[T]](build func(M) (*membership.Change, error)) parseFunc {
	return decoded(func(_ *consensusv1.Call, request M) (work, error) {
		change, err := build(request)
		return work{change: change}, err
	})
}
