package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// A change of users takes no revision, so the backup is behind although it has the last one.
func TestVerifyNoticesUsersThatTheBackupLacks(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		ok(m.client.UserAdd(bounded(t), "alice", "old"))(t)
		startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
		ok(m.client.UserChangePassword(bounded(t), "alice", "new"))(t)
		require.Regexp(t, "has stopped: .*lacks a change of users or roles", fails(t, "verify", "--from", bucket, endpoints(m.Cluster)))

		startBackup(t, m.Cluster, bucket).catchUp(t)
		ok(m.client.RoleAdd(bounded(t), "reader"))(t)
		succeeds(t, "verify", "--from", bucket, endpoints(m.Cluster))
	})
}

func TestVerifyWithoutTheRootRoleIsPartial(t *testing.T) {
	t.Parallel()
	m, bucket, ctx := startMember(t, false), t.TempDir(), bounded(t)
	ok(m.client.RoleAdd(ctx, "reader"))(t)
	ok(m.client.RoleGrantPermission(ctx, "reader", "\x00", "\x00", clientv3.PermissionType(clientv3.PermRead)))(t)
	ok(m.client.UserAdd(ctx, "alice", "password"))(t)
	ok(m.client.UserGrantRole(ctx, "alice", "reader"))(t)
	harness.EnableAuth(t, m.client, "secret")
	startBackup(t, m.Cluster, bucket, "--user=root:secret").catchUp(t)
	output := isPartial(t, "verify", "--from", bucket, endpoints(m.Cluster), "--user=alice:password")
	require.Contains(t, output, "only the keys were compared")
}

func TestVerifyNoticesAnEtcdRestoredToAnOldPassword(t *testing.T) {
	t.Parallel()
	m, bucket := startMember(t, true), t.TempDir()
	ok(m.client.UserAdd(bounded(t), "alice", "old"))(t)
	backup := startBackup(t, m.Cluster, bucket)
	backup.catchUp(t)
	before := restore(t, bucket)
	ok(m.client.UserChangePassword(bounded(t), "alice", "new"))(t)
	backup.stop(t)
	m.replace(t, before)
	require.Contains(t, fails(t, "verify", "--from", bucket, endpoints(m.Cluster)), "other users or roles")
}
