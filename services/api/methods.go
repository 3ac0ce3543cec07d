package api

import (
	"iter"
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// This file lists every RPC of etcd's API and of the Migration, Changelog and History services, and
// every call between a proxy and a consensus node, with the properties that do not depend on the request. A
// new RPC starts with a row here.

// PrimaryCheck is the Call.Checked of a read barrier that must fail if another cluster decides when leases end.
// Nothing is revoked: the value only selects that check, and cannot change because running nodes expect it.
const PrimaryCheck = consensusv1.Method_METHOD_LEASE_REVOKE

// Method describes one RPC.
type Method struct {
	// Service is the full name of the gRPC service, such as "etcdserverpb.KV", and Name the method's
	// name in it. Both are empty for a call that only Holdfast's own services make.
	Service, Name string
	// ID identifies the method in a consensusv1.Call. It is zero if consensus nodes have no call for it.
	ID consensusv1.Method
	// ClientStreams and ServerStreams report which sides send a stream of messages.
	ClientStreams, ServerStreams bool
	// Writes is set if every call changes state, so a call with an unknown outcome must not be retried.
	// MayWrite is set instead if that depends on the request.
	Writes, MayWrite bool
	// BarredByCorrupt is set if a call that writes is rejected while a CORRUPT alarm is raised.
	BarredByCorrupt bool
	// ServedByLearner is set if a learner serves the method. A learner can lag without limit, so it
	// serves only methods that are about the member itself.
	ServedByLearner bool
	// LongRunning is set if the work can grow with the database, so a server's request timeout does not
	// apply to it.
	LongRunning bool
	// Polled is set if tools call the method continually, so the audit log records only the calls
	// that are denied, and the load statistics none.
	Polled bool
	// Access says who may call the method while auth is enabled.
	Access Access
}

// Access is a class of callers.
type Access uint8

const (
	// RootOnly admits users with the root role. It is the default, so a new method is restricted unless its
	// row says otherwise.
	RootOnly Access = iota
	// ByRequest admits users whose permissions cover the request, such as the keys in it.
	ByRequest
	// AnyUser admits every caller with a valid token or certificate.
	AnyUser
	// Public admits anonymous callers too.
	Public
)

// FullName returns the name that gRPC uses, such as "/etcdserverpb.KV/Put", or "" for an internal call.
func (m Method) FullName() string {
	if m.Service == "" {
		return ""
	}
	return "/" + m.Service + "/" + m.Name
}

// Methods returns every method, grouped by service.
func Methods() iter.Seq[Method] { return slices.Values(table) }

// MethodByID returns the method with the given ID, or the zero Method if there is none. It is an array
// lookup and does not allocate.
func MethodByID(id consensusv1.Method) Method {
	if id < 0 || int(id) >= len(byID) {
		return Method{}
	}
	return byID[id]
}

var byID = func() (index []Method) {
	for _, m := range table {
		if m.ID != consensusv1.Method_METHOD_UNSPECIFIED {
			index = append(index, make([]Method, max(0, int(m.ID)+1-len(index)))...)
			index[m.ID] = m
		}
	}
	return index
}()
