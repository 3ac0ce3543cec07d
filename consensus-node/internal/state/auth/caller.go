package auth

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// Caller is the verified identity behind a request, with its permissions in one snapshot of the auth state.
// The zero Caller is anonymous. Each check returns nil or etcd's error.
type Caller struct {
	// Name is the user's name. A certificate can name a user that does not exist, or none.
	Name       string
	identified bool
	user       *User
}

var unrestricted = &User{root: true, read: api.AllKeys(), write: api.AllKeys()}

// Unrestricted returns a Caller without a name that passes every check.
func Unrestricted() Caller { return Caller{identified: true, user: unrestricted} }

// Caller returns the caller whose token or certificate has the given name.
func (v *View) Caller(name string) Caller {
	u, _ := v.users.Get(name)
	return Caller{Name: name, identified: true, user: u}
}

// Recheck returns the caller, with current permissions, whose credentials were verified at an earlier auth
// revision. It returns ErrGRPCAuthOldRevision if the user's password has changed or auth was enabled again
// since then. Revision 0 means anonymous.
func (v *View) Recheck(name string, revision uint64) (Caller, error) {
	switch {
	case !v.enabled:
		return Unrestricted(), nil
	case revision == 0:
		return Caller{}, nil
	}
	c := v.Caller(name)
	if c.user != nil && revision < max(c.user.since, v.since) {
		return Caller{}, rpctypes.ErrGRPCAuthOldRevision
	}
	return c, nil
}

// Leases gives access to the keys that are attached to leases.
type Leases interface {
	// NextKey returns the first key of a lease at or above from.
	NextKey(id int64, from string) (key string, ok bool)
}

// Identified checks that the caller is not anonymous.
func (c Caller) Identified() error {
	if !c.identified {
		return rpctypes.ErrGRPCUserEmpty
	}
	return nil
}

// Root checks that the caller has the root role.
func (c Caller) Root() error {
	switch {
	case c.user == nil && c.Name == "":
		return rpctypes.ErrGRPCUserEmpty
	case c.user == nil:
		return rpctypes.ErrGRPCUserNotFound
	case !c.user.root:
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// UserGet checks that the caller is root or the named user.
func (c Caller) UserGet(name string) error {
	switch {
	case name != c.Name:
		return c.Root()
	case name == "": // etcd treats an anonymous caller as the user with the empty name
		return rpctypes.ErrGRPCUserNotFound
	}
	return nil
}

// RoleGet checks that the caller is root or has the role.
func (c Caller) RoleGet(role string) error {
	if c.user != nil && slices.Contains(c.user.Roles(), role) {
		return nil
	}
	return c.Root()
}

// Readable returns the keys that the caller may read.
func (c Caller) Readable() (api.Ranges, error) { return c.ranges(false) }

func (c Caller) ranges(write bool) (api.Ranges, error) {
	switch err := c.Identified(); {
	case err != nil:
		return nil, err
	case c.user == nil:
		return nil, nil
	case write:
		return c.user.write, nil
	}
	return c.user.read, nil
}

func (c Caller) covers(write bool, key, end []byte) error {
	ranges, err := c.ranges(write)
	if err == nil && !ranges.Covers(nocopy.String(key), nocopy.String(end)) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return err
}

// Read checks that the caller may read a range.
func (c Caller) Read(key, end []byte) error { return c.covers(false, key, end) }

// Put checks that the caller may write the key and all keys of the lease, and read the previous value if
// the request asks for it.
func (c Caller) Put(request *pb.PutRequest, leases Leases) error {
	err := c.covers(true, request.GetKey(), nil)
	if err == nil && request.GetLease() != 0 {
		err = c.WriteLease(request.GetLease(), leases)
	}
	if err == nil && request.GetPrevKv() {
		err = c.Read(request.GetKey(), nil)
	}
	return err
}

// Delete checks that the caller may write the range, and read it if the request asks for previous values.
func (c Caller) Delete(request *pb.DeleteRangeRequest) error {
	err := c.covers(true, request.GetKey(), request.GetRangeEnd())
	if err == nil && request.GetPrevKv() {
		err = c.Read(request.GetKey(), request.GetRangeEnd())
	}
	return err
}

// Txn checks every comparison and operation of both branches, at any depth. Unlike etcd, it refuses an
// anonymous caller even an empty transaction, which would reveal the revision.
func (c Caller) Txn(request *pb.TxnRequest, leases Leases) error {
	if err := c.Identified(); err != nil || c.user == unrestricted {
		return err
	}
	for _, compare := range request.GetCompare() {
		if err := c.Read(compare.GetKey(), compare.GetRangeEnd()); err != nil {
			return err
		}
	}
	for _, branch := range [][]*pb.RequestOp{request.GetSuccess(), request.GetFailure()} {
		for _, op := range branch {
			if err := c.op(op, leases); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c Caller) op(op *pb.RequestOp, leases Leases) error {
	switch r := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return c.Read(r.RequestRange.GetKey(), r.RequestRange.GetRangeEnd())
	case *pb.RequestOp_RequestPut:
		return c.Put(r.RequestPut, leases)
	case *pb.RequestOp_RequestDeleteRange:
		return c.Delete(r.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return c.Txn(r.RequestTxn, leases)
	}
	return nil // an empty operation does nothing
}

// WriteLease checks that the caller may write every key of a lease, as revoking and renewing it require.
func (c Caller) WriteLease(id int64, leases Leases) error { return c.coversLease(true, id, leases) }

// ReadLease checks that the caller may read every key of a lease.
func (c Caller) ReadLease(id int64, leases Leases) error { return c.coversLease(false, id, leases) }

func (c Caller) coversLease(write bool, id int64, leases Leases) error {
	ranges, err := c.ranges(write)
	if err != nil || c.user != nil && c.user.root {
		return err
	}
	if !ranges.CoversKeys(func(from string) (string, bool) { return leases.NextKey(id, from) }) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}
