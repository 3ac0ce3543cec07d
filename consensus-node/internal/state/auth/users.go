package auth

import (
	"cmp"
	"encoding/base64"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func (t *Table) addUser(r *pb.AuthUserAddRequest, b *dbformat.Batch) error {
	switch _, exists := t.state.users.Get(r.GetName()); {
	case r.GetName() == "":
		return rpctypes.ErrGRPCUserEmpty
	case len(r.GetName()) > NameBytesMax:
		return ErrNameTooLong
	case exists:
		return rpctypes.ErrGRPCUserAlreadyExist
	}
	return t.setPassword(&authpb.User{Name: []byte(r.GetName()), Options: cmp.Or(r.GetOptions(), &authpb.UserAddOptions{})}, r.GetHashedPassword(), b)
}

func (t *Table) changePassword(r *pb.AuthUserChangePasswordRequest, b *dbformat.Batch) error {
	u, err := t.state.User(r.GetName())
	if err != nil {
		return err
	}
	return t.setPassword(proto.CloneOf(u.stored), r.GetHashedPassword(), b)
}

// setPassword stores a user with a new password, given as a bcrypt hash in base64, and revokes the user's
// tokens.
func (t *Table) setPassword(stored *authpb.User, hash string, b *dbformat.Batch) (err error) {
	if !stored.GetOptions().GetNoPassword() {
		if stored.Password, err = base64.StdEncoding.DecodeString(hash); err != nil {
			return ErrNoPassword
		}
	}
	since := t.advance(b)
	b.Put(schema.OwnAuthPasswords, stored.GetName(), numberRow(since))
	t.putUser(stored, since, b)
	t.dropTokens(string(stored.GetName()), b)
	return nil
}

func (t *Table) deleteUser(name string, b *dbformat.Batch) error {
	if t.state.enabled && name == Root {
		return rpctypes.ErrGRPCInvalidAuthMgmt
	}
	if _, ok := t.state.users.Get(name); !ok {
		return rpctypes.ErrGRPCUserNotFound
	}
	t.dropUser(name, b)
	t.advance(b)
	return nil
}

func (t *Table) dropUser(name string, b *dbformat.Batch) {
	t.state.users.Delete(name)
	t.state.storedUsers.Delete(name)
	t.state.allocated += leafBytes
	b.Remove(schema.AuthUsers, []byte(name))
	b.Remove(schema.OwnAuthPasswords, []byte(name))
	t.dropTokens(name, b)
}

func (t *Table) grantRole(r *pb.AuthUserGrantRoleRequest, b *dbformat.Batch) error {
	u, err := t.state.User(r.GetUser())
	if err != nil {
		return err
	}
	if _, exists := t.state.roles.Get(r.GetRole()); !exists && r.GetRole() != Root { // root needs no role record
		return rpctypes.ErrGRPCRoleNotFound
	}
	if at, held := slices.BinarySearch(u.Roles(), r.GetRole()); !held {
		stored := proto.CloneOf(u.stored)
		stored.Roles = slices.Insert(stored.Roles, at, r.GetRole())
		t.putUser(stored, u.since, b)
		t.advance(b)
	}
	return nil
}

func (t *Table) revokeRole(r *pb.AuthUserRevokeRoleRequest, b *dbformat.Batch) error {
	if t.state.enabled && r.GetName() == Root && r.GetRole() == Root {
		return rpctypes.ErrGRPCInvalidAuthMgmt
	}
	u, err := t.state.User(r.GetName())
	if err != nil {
		return err
	}
	if !slices.Contains(u.Roles(), r.GetRole()) {
		return rpctypes.ErrGRPCRoleNotGranted
	}
	t.removeRole(u, r.GetRole(), b)
	t.advance(b)
	return nil
}

func (t *Table) removeRole(u *User, role string, b *dbformat.Batch) {
	stored := proto.CloneOf(u.stored)
	stored.Roles = slices.DeleteFunc(stored.Roles, func(held string) bool { return held == role })
	t.putUser(stored, u.since, b)
}

func (t *Table) putUser(stored *authpb.User, since uint64, b *dbformat.Batch) {
	row := messageRow(stored)
	t.setUser(stored, since)
	t.state.allocated += int64(leafBytes + messageBytes + len(row) + stringBytes*len(stored.GetRoles()))
	b.Put(schema.AuthUsers, stored.GetName(), row)
}

func (t *Table) setUser(stored *authpb.User, since uint64) {
	u := t.state.newUser(stored, since)
	t.state.users.Set(u.name, u)
	t.state.storedUsers.Set(u.name, stored)
}
