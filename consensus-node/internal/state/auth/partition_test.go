package auth_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func mustChange(t *testing.T, table *auth.Table, format string, args ...any) {
	t.Helper()
	require.NoError(t, change(t, table, &dbformat.Batch{}, fmt.Sprintf(format, args...)))
}

func addUserWithRole(t *testing.T, table *auth.Table, name string) {
	t.Helper()
	mustChange(t, table, `auth_user_add {name: %q options {no_password: true}}`, name)
	mustChange(t, table, `auth_role_add {name: %q}`, name)
	mustChange(t, table, `auth_user_grant_role {user: %q role: %q}`, name, name)
}

func TestRestricted(t *testing.T) {
	table := auth.New()
	addUserWithRole(t, table, "root")
	mustChange(t, table, `auth_enable {}`)
	require.False(t, table.View().Restricted())
	addUserWithRole(t, table, "alice")
	require.True(t, table.View().Restricted())
	mustChange(t, table, `auth_disable {}`)
	require.False(t, table.View().Restricted())
}

// Keys are together only if that is safe, and always if no permission begins or ends between them.
func TestPartitionAgainstThePermissions(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	bounds, users := []string{"\x00", "a", "b", "c", "d", "e"}, []string{"alice", "bob"}
	keys := append([]string{"a1", "a2", "c1", "c2", "e1", "e2"}, bounds...)
	for range 300 {
		table := auth.New()
		addUserWithRole(t, table, "root")
		for _, user := range users {
			addUserWithRole(t, table, user)
			for range rng.IntN(4) {
				from, to := rng.IntN(len(bounds)), rng.IntN(len(bounds))
				end := bounds[to]
				if to > 0 && to <= from {
					end = "" // a single key
				}
				mustChange(t, table, `auth_role_grant_permission {name: %q perm {permType: %d key: %q range_end: %q}}`, user, rng.IntN(3), bounds[from], end)
			}
		}
		mustChange(t, table, `auth_enable {}`)
		view := table.View()
		partition := view.Partition()
		for _, a := range keys {
			for _, b := range keys {
				safe := true
				for _, user := range users {
					caller, err := view.Recheck(user, view.Revision())
					require.NoError(t, err)
					readsA, readsB := caller.Read([]byte(a), nil) == nil, caller.Read([]byte(b), nil) == nil
					writes := func(key string) bool { return caller.Put(&pb.PutRequest{Key: []byte(key)}, nil) == nil }
					safe = safe && readsA == readsB && (readsA || !writes(a) && !writes(b))
				}
				if together := partition.Together([]byte(a), []byte(b)); together || a == b || len(a) == 2 && len(b) == 2 && a[0] == b[0] {
					require.Equal(t, safe, together, "%q and %q", a, b)
				}
			}
		}
	}
}
