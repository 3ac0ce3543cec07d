package auth

import (
	"slices"

	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/api"
)

// Root is the name of the user that must exist while auth is enabled, and of the role that may do
// everything.
const Root = "root"

// View is the auth state as of one log entry.
type View struct {
	Stored
	// since is the auth revision at which auth was last enabled or the cluster was restored from a snapshot.
	// Credentials verified before it are invalid.
	since  uint64
	users  *btree.Map[string, *User]
	tokens *btree.Map[TokenHash, token]
}

// User is one user with the merged permissions of its roles. It is immutable.
type User struct {
	name   string
	stored *authpb.User
	// since is the auth revision at which the password was set, or 0 if the user was restored from a
	// snapshot.
	since       uint64
	root        bool
	read, write api.Ranges
}

// Roles returns the sorted names of the user's roles. The caller must not modify them.
func (u *User) Roles() []string { return u.stored.GetRoles() }

// PasswordHash returns the bcrypt hash of the password. ok is false for a user who cannot have one.
func (u *User) PasswordHash() (hash []byte, ok bool) {
	return u.stored.GetPassword(), !u.stored.GetOptions().GetNoPassword()
}

// EverEnabled reports whether auth is enabled or has been since the cluster was created or restored.
func (v *View) EverEnabled() bool { return v.enabled || v.since != 0 }

// User returns a user, or ErrGRPCUserNotFound.
func (v *View) User(name string) (*User, error) {
	if u, ok := v.users.Get(name); ok {
		return u, nil
	}
	return nil, rpctypes.ErrGRPCUserNotFound
}

// UserNames returns the sorted names of all users.
func (v *View) UserNames() []string { return v.users.Keys() }

// RoleNames returns the sorted names of all roles.
func (v *View) RoleNames() []string { return v.roles.Keys() }

// Permissions returns a role's permissions as RoleGet reports them, or ErrGRPCRoleNotFound. The caller
// must not modify them.
func (v *View) Permissions(name string) ([]*authpb.Permission, error) {
	role, ok := v.roles.Get(name)
	switch {
	case !ok:
		return nil, rpctypes.ErrGRPCRoleNotFound
	case name == Root:
		return []*authpb.Permission{{PermType: authpb.Permission_READWRITE, RangeEnd: []byte{0}}}, nil
	}
	return role.GetKeyPermission(), nil
}

// Since returns the lowest auth revision at which the user's credentials still count: that of the last
// password change, or that at which auth was last enabled or restored, whichever is later. ok is false if
// there is no such user.
func (v *View) Since(name string) (revision uint64, ok bool) {
	u, ok := v.users.Get(name)
	if !ok {
		return 0, false
	}
	return max(u.since, v.since), true
}

// newUser returns a user with the permissions that its roles have now.
func (v *View) newUser(stored *authpb.User, since uint64) *User {
	u := &User{name: string(stored.GetName()), stored: stored, since: since, root: slices.Contains(stored.GetRoles(), Root)}
	if u.root {
		u.read, u.write = api.AllKeys(), api.AllKeys()
		return u
	}
	var read, write []api.Range
	for _, name := range stored.GetRoles() {
		role, _ := v.roles.Get(name)
		for _, p := range role.GetKeyPermission() {
			keys, kind := api.Range{Key: string(p.GetKey()), End: string(p.GetRangeEnd())}, p.GetPermType()
			if kind == authpb.Permission_READ || kind == authpb.Permission_READWRITE {
				read = append(read, keys)
			}
			if kind == authpb.Permission_WRITE || kind == authpb.Permission_READWRITE {
				write = append(write, keys)
			}
		}
	}
	u.read, u.write = api.MergeRanges(read), api.MergeRanges(write)
	return u
}
