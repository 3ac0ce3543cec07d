package request

import (
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// origin is the way by which a call reached this node.
type origin uint8

const (
	fromProxy  origin = iota // a unary call from a proxy or another member, which can retry it elsewhere
	fromAdmin                // a unary call on the admin port
	fromStream               // a call with a streamed response, from a proxy or on the admin port
)

// role is this member's part in the cluster.
type role uint8

const (
	voter role = iota
	learner
	// nonMember is a node that is missing from its own member list: it was removed, or has joined and not yet
	// applied the entry that added it. etcd serves no clients in that state.
	nonMember
)

func (d *Dispatcher) role() role {
	switch {
	case d.backend.Raft.Status().Learner:
		return learner
	case !d.backend.Node.Lists(d.backend.MemberID):
		return nonMember
	}
	return voter
}

// errRedirect means that the call was not run and may be sent to another member.
var errRedirect = errors.New("another member must serve the call")

// admit returns nil if this member may run the call. Every unary and streamed client call passes it
// before its request is decoded. Permissions depend on the request, and are checked later (authorize.go).
// It is on the hot path and must not allocate.
func (d *Dispatcher) admit(call *consensusv1.Call, from origin, as role) error {
	serves := as == voter || api.MethodByID(call.GetMethod()).ServedByLearner ||
		as == learner && d.backend.Replica && (readsKeys(call) || call.GetLocal())
	switch {
	case !serves && (from == fromProxy || from == fromAdmin && as == nonMember):
		return errRedirect
	case d.backend.AwaitsAuth() && (!call.GetCredentials().GetInternal() || usesKeys(call)):
		if from == fromStream {
			return status.Errorf(codes.Unavailable, "holdfast: %v", fitness.ErrAwaitsAuth)
		}
		return errRedirect
	case d.backend.Disputed() && usesKeys(call):
		return rpctypes.ErrGRPCCorrupt
	case d.backend.Verified() != nil && readsStoredData(call):
		if from == fromProxy {
			return errRedirect
		}
		return d.backend.Verified()
	case call.GetRequireLeader() && d.backend.Raft.Status().Leader == 0:
		return rpctypes.ErrGRPCNoLeader
	case serves:
		return nil
	case as == learner:
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	return rpctypes.ErrGRPCNotLeader
}

// usesKeys reports whether the outcome of the call depends on this member's keys or its revision.
func usesKeys(call *consensusv1.Call) bool {
	m := call.GetMethod()
	return readsKeys(call) || api.MethodByID(m).BarredByCorrupt || m == consensusv1.Method_METHOD_READ_BARRIER ||
		m == consensusv1.Method_METHOD_LIST_CHANGES || m == consensusv1.Method_METHOD_RESOLVE_TIME
}

// readsStoredData reports whether the response to the call may contain keys or values from the database.
func readsStoredData(call *consensusv1.Call) bool {
	m := call.GetMethod()
	return readsKeys(call) || m == consensusv1.Method_METHOD_SNAPSHOT || m == consensusv1.Method_METHOD_LIST_CHANGES
}

// readsKeys reports whether a replica serves the call. It treats a Txn that writes as any follower does.
func readsKeys(call *consensusv1.Call) bool {
	m := call.GetMethod()
	return m == consensusv1.Method_METHOD_RANGE || m == consensusv1.Method_METHOD_RANGE_STREAM || m == consensusv1.Method_METHOD_TXN
}
