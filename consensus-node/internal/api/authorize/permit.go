package authorize

import (
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/unmarshal"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// rule returns nil if the caller may make the call's request.
type rule func(c auth.Caller, state *apply.View, call *consensusv1.Call) error

// rules has an entry for each method of class api.ByRequest, except AUTHORIZE.
var rules = map[consensusv1.Method]rule{
	consensusv1.Method_METHOD_RANGE:        permitRange,
	consensusv1.Method_METHOD_RANGE_STREAM: permitRange,
	consensusv1.Method_METHOD_PUT:          permitPut,
	consensusv1.Method_METHOD_TXN:          permitTxn,
	consensusv1.Method_METHOD_DELETE_RANGE: decoded(func(c auth.Caller, _ *apply.View, r *pb.DeleteRangeRequest) error {
		return c.Delete(r)
	}),
	consensusv1.Method_METHOD_LIST_CHANGES: decoded(func(c auth.Caller, _ *apply.View, r *historyv1.ListChangesRequest) error {
		return c.Read(r.GetKey(), r.GetRangeEnd())
	}),
	consensusv1.Method_METHOD_LEASE_REVOKE: decoded(func(c auth.Caller, state *apply.View, r *pb.LeaseRevokeRequest) error {
		return c.WriteLease(r.GetID(), state.Leases)
	}),
	consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE: decoded(func(c auth.Caller, state *apply.View, r *pb.LeaseTimeToLiveRequest) error {
		if r.GetKeys() {
			return c.ReadLease(r.GetID(), state.Leases)
		}
		return c.Identified()
	}),
	consensusv1.Method_METHOD_LEASE_LEASES: permitLeases,
	consensusv1.Method_METHOD_ALARM: decoded(func(c auth.Caller, _ *apply.View, r *pb.AlarmRequest) error {
		if r.GetAction() == pb.AlarmRequest_GET {
			return c.Identified()
		}
		return c.Root()
	}),
	consensusv1.Method_METHOD_USER_GET: decoded(func(c auth.Caller, _ *apply.View, r *pb.AuthUserGetRequest) error {
		return c.UserGet(r.GetName())
	}),
	consensusv1.Method_METHOD_ROLE_GET: decoded(func(c auth.Caller, _ *apply.View, r *pb.AuthRoleGetRequest) error {
		return c.RoleGet(r.GetRole())
	}),
}

// permit checks the caller against the method's Access class in services/api. A method that is not listed
// there, or is of class ByRequest and has no entry in rules, needs root.
func permit(c auth.Caller, state *apply.View, call *consensusv1.Call) error {
	if call.GetMethod() == consensusv1.Method_METHOD_AUTHORIZE {
		if call.GetChecked() == consensusv1.Method_METHOD_UNSPECIFIED {
			_, err := c.Readable()
			return err
		}
		call = &consensusv1.Call{Method: call.GetChecked(), Request: call.GetRequest()}
	}
	switch class, byRequest := api.MethodByID(call.GetMethod()).Access, rules[call.GetMethod()]; {
	case class == api.Public:
		return nil
	case class == api.AnyUser:
		return c.Identified()
	case class == api.ByRequest && byRequest != nil:
		return byRequest(c, state, call)
	}
	return c.Root()
}

func decoded[T any, M backend.Message[T]](check func(auth.Caller, *apply.View, M) error) rule {
	return func(c auth.Caller, state *apply.View, call *consensusv1.Call) error {
		request, err := backend.Decode[T, M](call)
		if err != nil {
			return err
		}
		return check(c, state, request)
	}
}

func permitRange(c auth.Caller, _ *apply.View, call *consensusv1.Call) error {
	request, err := unmarshal.Range(call.GetRequest())
	if err != nil {
		return backend.DecodeError(call, err)
	}
	return c.Read(request.GetKey(), request.GetRangeEnd())
}

func permitPut(c auth.Caller, state *apply.View, call *consensusv1.Call) error {
	request, err := unmarshal.NewPut(call.GetRequest())
	if err != nil {
		return backend.DecodeError(call, err)
	}
	return c.Put(request, state.Leases)
}

func permitTxn(c auth.Caller, state *apply.View, call *consensusv1.Call) error {
	request, err := new(unmarshal.Txns).Next(call.GetRequest())
	if err != nil {
		return backend.DecodeError(call, err)
	}
	return c.Txn(request, state.Leases)
}

// permitLeases requires the right to read every key of every lease.
func permitLeases(c auth.Caller, state *apply.View, _ *consensusv1.Call) error {
	if err := c.Identified(); err != nil || c.Root() == nil {
		return err
	}
	leases, _ := state.Leases.Page(0, state.Leases.Len())
	for _, lease := range leases {
		if err := c.ReadLease(lease.ID, state.Leases); err != nil {
			return err
		}
	}
	return nil
}

// validName returns a certificate's common name as a user name, or "" if it cannot be one. A name goes
// into log entries as a protobuf string.
func validName(commonName []byte) string {
	if len(commonName) > auth.NameBytesMax || !utf8.Valid(commonName) {
		return ""
	}
	return string(commonName)
}
