package changelog

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// authHistory is an auth table with its log. Each change is one entry.
type authHistory struct {
	Log
	t     *testing.T
	table *auth.Table
	view  apply.View
}

// newAuthHistory returns a history in which auth is enabled and thirty users have the role "shared".
func newAuthHistory(t *testing.T) *authHistory {
	t.Helper()
	h := &authHistory{t: t, table: auth.New(), view: *apply.New().View()}
	h.Reset(&h.view, time.Now())
	h.change(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "shared"}})
	h.addUser(auth.Root, auth.Root)
	for i := range 30 {
		h.addUser(fmt.Sprint("user", i), "shared")
	}
	h.change(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	return h
}

func (h *authHistory) record() {
	h.view.Index, h.view.Auth = h.view.Index+1, h.table.View()
	h.RecordAuth(&h.view, time.Now())
}

func (h *authHistory) change(request *pb.InternalRaftRequest) {
	_, err := h.table.Change(request, nil, &dbformat.Batch{})
	require.NoError(h.t, err)
	h.record()
}

func (h *authHistory) addUser(name, role string) {
	h.change(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name}})
	h.change(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: role}})
}

func prefix(key string) *authpb.Permission {
	return &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(key + "/"), RangeEnd: []byte(key + "0")}
}

func (h *authHistory) grant(role, key string) {
	h.change(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: prefix(key)}})
}

func (h *authHistory) revoke(role, key string) {
	p := prefix(key)
	h.change(&pb.InternalRaftRequest{AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{Role: role, Key: p.GetKey(), RangeEnd: p.GetRangeEnd()}})
}

// retainedBytes empties the log and returns the memory that this frees.
func (h *authHistory) retainedBytes() int64 {
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // the first only marks pooled memory
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := live()
	h.Reset(&h.view, time.Now())
	defer runtime.KeepAlive(h)
	return before - live()
}

func TestChangesOfASharedRoleAreCheap(t *testing.T) {
	h := newAuthHistory(t)
	first := h.view.Index
	for i := range 500 {
		h.grant("shared", fmt.Sprintf("/tenants/%04d", i))
	}
	page := h.Read(&h.view, &changelogv1.ChangesRequest{Revision: 1, Index: first})
	require.Nil(t, page.GetState(), "every change is kept")
	for i, c := range page.GetChanges() {
		var role authpb.Role
		require.NoError(t, proto.Unmarshal(c.GetAuth().GetRoles()[0].GetValue(), &role))
		require.Len(t, role.GetKeyPermission(), i+1)
		require.Len(t, c.GetAuth().GetUsers(), 31)
	}
	require.NotEmpty(t, page.GetChanges())
	require.Less(t, h.retainedBytes(), int64(2<<20))
}

func TestAuthChangesAreBoundedInBytes(t *testing.T) {
	for name, load := range map[string]func(*authHistory){
		"long keys": func(h *authHistory) {
			h.change(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "alone"}})
			for range 100 {
				h.grant("alone", strings.Repeat("k", 256<<10))
				h.revoke("alone", strings.Repeat("k", 256<<10))
			}
		},
		"long password hashes": func(h *authHistory) {
			for range 200 {
				h.change(&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "user0", HashedPassword: strings.Repeat("A", 256<<10)}})
			}
		},
		"tokens": func(h *authHistory) {
			for range 200 {
				for i := range 1000 {
					login := &journalv1.Login{TokenHash: []byte(auth.HashToken(fmt.Append(nil, i))), ExpiresMs: 1}
					require.NoError(h.t, h.table.Login("user0", h.view.Auth.Revision(), login, &dbformat.Batch{}))
				}
				h.grant("shared", "key")
				h.change(&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "user0"}})
			}
		},
		"a migration": func(h *authHistory) {
			role := &authpb.Role{Name: []byte("large")}
			for i := range 2000 {
				if role.KeyPermission = append(role.KeyPermission, prefix(fmt.Sprint(i))); i < 1800 {
					continue
				}
				row, err := proto.Marshal(role)
				require.NoError(h.t, err)
				replacement, err := auth.ParseReplacement(false, 0, nil, [][]byte{row})
				require.NoError(h.t, err)
				h.table.Replace(replacement, &dbformat.Batch{})
				h.record()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newAuthHistory(t)
			load(h)
			last := h.Read(&h.view, &changelogv1.ChangesRequest{Revision: 1, Index: h.view.Index - 10})
			require.Nil(t, last.GetState(), "the latest changes are kept")
			require.Less(t, h.retainedBytes(), int64(17<<20))
		})
	}
}
