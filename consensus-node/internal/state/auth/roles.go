package auth

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func (t *Table) addRole(name string, b *dbformat.Batch) error {
	switch _, exists := t.state.roles.Get(name); {
	case name == "":
		return rpctypes.ErrGRPCRoleEmpty
	case len(name) > NameBytesMax:
		return ErrNameTooLong
	case exists:
		return rpctypes.ErrGRPCRoleAlreadyExist
	}
	t.putRole(name, nil, b)
	return nil
}

func (t *Table) deleteRole(name string, b *dbformat.Batch) error {
	if t.state.enabled && name == Root {
		return rpctypes.ErrGRPCInvalidAuthMgmt
	}
	if _, ok := t.state.roles.Delete(name); !ok {
		return rpctypes.ErrGRPCRoleNotFound
	}
	b.Remove(schema.AuthRoles, []byte(name))
	for _, u := range t.holders(name) {
		t.removeRole(u, name, b)
	}
	t.advance(b)
	return nil
}

func (t *Table) grantPermission(r *pb.AuthRoleGrantPermissionRequest, b *dbformat.Batch) error {
	key, end := r.GetPerm().GetKey(), r.GetPerm().GetRangeEnd()
	role, exists := t.state.roles.Get(r.GetName())
	switch {
	case r.GetPerm() == nil:
		return rpctypes.ErrGRPCPermissionNotGiven
	case len(key) == 0, len(end) > 0 && string(end) != "\x00" && bytes.Compare(key, end) >= 0:
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case !exists:
		return rpctypes.ErrGRPCRoleNotFound
	}
	// A grant replaces an earlier one for the same range. etcd does that only for the first range that
	// starts at the key, and otherwise keeps both, so that narrowing a permission has no effect.
	granted := &authpb.Permission{PermType: r.GetPerm().GetPermType(), Key: key, RangeEnd: end}
	permissions := slices.Clone(role.GetKeyPermission())
	at := slices.IndexFunc(permissions, sameRange(key, end))
	if at < 0 {
		at = len(permissions)
	}
	permissions = slices.Insert(slices.DeleteFunc(permissions, sameRange(key, end)), at, granted)
	slices.SortStableFunc(permissions, func(a, b *authpb.Permission) int { return bytes.Compare(a.GetKey(), b.GetKey()) })
	t.state.allocated += int64(messageBytes + len(key) + len(end))
	t.putRole(r.GetName(), permissions, b)
	return nil
}

func (t *Table) revokePermission(r *pb.AuthRoleRevokePermissionRequest, b *dbformat.Batch) error {
	role, exists := t.state.roles.Get(r.GetRole())
	if !exists {
		return rpctypes.ErrGRPCRoleNotFound
	}
	kept := slices.DeleteFunc(slices.Clone(role.GetKeyPermission()), sameRange(r.GetKey(), r.GetRangeEnd()))
	if len(kept) == len(role.GetKeyPermission()) {
		return rpctypes.ErrGRPCPermissionNotGranted
	}
	t.putRole(r.GetRole(), kept, b)
	return nil
}

func sameRange(key, end []byte) func(*authpb.Permission) bool {
	return func(p *authpb.Permission) bool {
		return bytes.Equal(p.GetKey(), key) && bytes.Equal(p.GetRangeEnd(), end)
	}
}

// putRole stores a role and recomputes the permissions of its users. Users with the same roles share them.
func (t *Table) putRole(name string, permissions []*authpb.Permission, b *dbformat.Batch) {
	role := &authpb.Role{Name: []byte(name), KeyPermission: permissions}
	t.state.roles.Set(name, role)
	b.Put(schema.AuthRoles, role.GetName(), messageRow(role))
	t.state.allocated += int64(leafBytes + messageBytes + 2*len(name) + pointerBytes*cap(permissions))
	merged := map[string]*User{} // by list of roles
	for _, old := range t.holders(name) {
		roles, u := fmt.Sprintf("%q", old.Roles()), *old
		if merged[roles] == nil {
			merged[roles] = t.state.newUser(old.stored, old.since)
		}
		u.read, u.write = merged[roles].read, merged[roles].write
		t.state.users.Set(u.name, &u)
	}
	t.advance(b)
}

// holders returns the users that have a role, sorted by name.
func (t *Table) holders(role string) []*User {
	return slices.DeleteFunc(t.state.users.Values(), func(u *User) bool { return !slices.Contains(u.Roles(), role) })
}
