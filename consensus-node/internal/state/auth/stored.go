package auth

import (
	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// Stored is the part of a View that etcd's buckets hold. It has no tokens and no merged permissions, so a copy
// is the cheap way to keep an old state.
type Stored struct {
	enabled     bool
	revision    uint64
	storedUsers *btree.Map[string, *authpb.User]
	roles       *btree.Map[string, *authpb.Role]
	// allocated is the estimated memory of all changes since the table was created or restored, in bytes.
	allocated int64
}

// Estimates of memory, beyond that of the encoded form.
const (
	pointerBytes = 8
	stringBytes  = 16
	messageBytes = 128     // a decoded user, role or permission
	leafBytes    = 2 << 10 // the node that a change of a tree copies
)

// AllocatedBytes estimates the memory that all changes up to this state have allocated. States of one table share
// the rest, so a series of them needs the memory of the first and the growth of this figure.
func (s *Stored) AllocatedBytes() int64 { return s.allocated }

// Enabled reports whether auth is enabled.
func (s *Stored) Enabled() bool { return s.enabled }

// Revision returns etcd's auth revision.
func (s *Stored) Revision() uint64 { return s.revision }

// Version returns the auth version: twice the auth revision, plus 1 while auth is enabled. Unlike the
// revision, it also grows when auth is enabled.
func (s *Stored) Version() api.AuthVersion {
	if s.enabled {
		return api.AuthVersion(2*s.revision + 1)
	}
	return api.AuthVersion(2 * s.revision)
}

// UserRows yields the rows of UsersBucket in order.
func (s *Stored) UserRows(yield func(name string, value []byte) bool) {
	s.storedUsers.Scan(func(name string, u *authpb.User) bool { return yield(name, messageRow(u)) })
}

// RoleRows yields the rows of RolesBucket in order.
func (s *Stored) RoleRows(yield func(name string, value []byte) bool) {
	s.roles.Scan(func(name string, role *authpb.Role) bool { return yield(name, messageRow(role)) })
}
