package auth

import (
	"github.com/tidwall/btree"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// NameBytesMax limits the name of a user or role, which is a key in the database.
const NameBytesMax = 4096

// Errors that etcd's API has no name for.
var (
	// ErrNameTooLong refuses a name above NameBytesMax.
	ErrNameTooLong = status.Errorf(codes.InvalidArgument, "holdfast: the name of a user or role must not exceed %d bytes", NameBytesMax)
	// ErrNoPassword is etcd's error for a password that cannot be used.
	ErrNoPassword = status.Error(codes.Unknown, "auth: authentication failed, password was given for no password user")

	errUnknownChange = status.Error(codes.Internal, "holdfast: the raft log has an unknown auth request")
)

// Table is the mutable auth state. It is not safe for concurrent use.
type Table struct {
	state View
	view  *View // copy of state; nil until requested
	// byUser orders the tokens by user and expiry, and tokenCounts counts them by user.
	byUser      *btree.BTreeG[token]
	tokenCounts map[string]int
}

// New returns the state of a new cluster: disabled, at revision 1, without users or roles.
func New() *Table {
	return &Table{
		state: View{
			Stored: Stored{revision: 1, storedUsers: btree.NewMap[string, *authpb.User](0), roles: btree.NewMap[string, *authpb.Role](0)},
			users:  btree.NewMap[string, *User](0), tokens: btree.NewMap[TokenHash, token](0),
		},
		byUser: btree.NewBTreeGOptions(tokenLess, btree.Options{NoLocks: true}), tokenCounts: map[string]int{},
	}
}

// View returns a snapshot in O(1) time. It returns the same View until the table changes.
func (t *Table) View() *View {
	if t.view == nil {
		view := t.state
		view.storedUsers, view.roles = view.storedUsers.Copy(), view.roles.Copy()
		view.users, view.tokens = view.users.Copy(), view.tokens.Copy()
		t.view = &view
	}
	return t.view
}

// Recheck is View().Recheck without the snapshot.
func (t *Table) Recheck(name string, revision uint64) (Caller, error) {
	return t.state.Recheck(name, revision)
}

// Change applies one request of the Auth service and returns its response with the given header. The
// caller has checked the permission. On error nothing is changed.
func (t *Table) Change(r *pb.InternalRaftRequest, h *pb.ResponseHeader, b *dbformat.Batch) (proto.Message, error) {
	t.view = nil
	switch {
	case r.GetAuthEnable() != nil:
		return &pb.AuthEnableResponse{Header: h}, t.enable(b)
	case r.GetAuthDisable() != nil:
		t.disable(b)
		return &pb.AuthDisableResponse{Header: h}, nil
	case r.GetAuthUserAdd() != nil:
		return &pb.AuthUserAddResponse{Header: h}, t.addUser(r.GetAuthUserAdd(), b)
	case r.GetAuthUserDelete() != nil:
		return &pb.AuthUserDeleteResponse{Header: h}, t.deleteUser(r.GetAuthUserDelete().GetName(), b)
	case r.GetAuthUserChangePassword() != nil:
		return &pb.AuthUserChangePasswordResponse{Header: h}, t.changePassword(r.GetAuthUserChangePassword(), b)
	case r.GetAuthUserGrantRole() != nil:
		return &pb.AuthUserGrantRoleResponse{Header: h}, t.grantRole(r.GetAuthUserGrantRole(), b)
	case r.GetAuthUserRevokeRole() != nil:
		return &pb.AuthUserRevokeRoleResponse{Header: h}, t.revokeRole(r.GetAuthUserRevokeRole(), b)
	case r.GetAuthRoleAdd() != nil:
		return &pb.AuthRoleAddResponse{Header: h}, t.addRole(r.GetAuthRoleAdd().GetName(), b)
	case r.GetAuthRoleDelete() != nil:
		return &pb.AuthRoleDeleteResponse{Header: h}, t.deleteRole(r.GetAuthRoleDelete().GetRole(), b)
	case r.GetAuthRoleGrantPermission() != nil:
		return &pb.AuthRoleGrantPermissionResponse{Header: h}, t.grantPermission(r.GetAuthRoleGrantPermission(), b)
	case r.GetAuthRoleRevokePermission() != nil:
		return &pb.AuthRoleRevokePermissionResponse{Header: h}, t.revokePermission(r.GetAuthRoleRevokePermission(), b)
	}
	return nil, errUnknownChange
}

func (t *Table) enable(b *dbformat.Batch) error {
	switch root, _ := t.state.users.Get(Root); {
	case t.state.enabled:
		return nil
	case root == nil:
		return rpctypes.ErrGRPCRootUserNotExist
	case !root.root:
		return rpctypes.ErrGRPCRootRoleNotExist
	}
	t.state.enabled, t.state.since = true, t.state.revision
	b.Rows = append(b.Rows, enabledRows(t.state.revision)...)
	return nil
}

func (t *Table) disable(b *dbformat.Batch) {
	if !t.state.enabled {
		return
	}
	t.state.enabled = false
	b.Put(schema.Auth, []byte(schema.AuthEnabled), []byte{0})
	for _, name := range t.state.users.Keys() {
		t.dropTokens(name, b)
	}
	t.advance(b)
}

// advance raises the revision and returns the new one.
func (t *Table) advance(b *dbformat.Batch) uint64 {
	t.state.revision++
	b.Put(schema.Auth, []byte(schema.AuthRevision), numberRow(t.state.revision))
	return t.state.revision
}
