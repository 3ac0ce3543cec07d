package backup

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// refusedRun returns the error of a backup that must not take over the bucket.
func refusedRun(t *testing.T, m *member, bucket string) string {
	t.Helper()
	return fails(t, "run", "--to", bucket, endpoints(m.Cluster), "--flush-interval=50ms", quickTakeover, "--retention=1ms")
}

// Staging has production's configuration, and so its cluster ID.
func TestStagingDoesNotTakeOverTheBucket(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		production := startBackup(t, m.Cluster, bucket, "--snapshot-interval=200ms")
		production.catchUp(t)
		put(t, m.client, "schema", "1")
		put(t, m.client, "env", "production")
		production.snapshot(t)
		production.stop(t)
		want, stored := liveState(t, m.client), append(segments(t, bucket), snapshots(t, bucket)...)

		m.replace(t, "")
		require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
		if m.tool == "holdfast" { // etcd with the same first write looks like a restore to that revision
			put(t, m.client, "schema", "1")
		}
		put(t, m.client, "env", "staging")
		require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
		require.Equal(t, stored, append(segments(t, bucket), snapshots(t, bucket)...), "its retention must not apply")

		m.replace(t, restore(t, bucket))
		require.Equal(t, want, liveState(t, m.client))
		put(t, m.client, "env", "restored")
		backup := startBackup(t, m.Cluster, bucket, quickTakeover)
		backup.awaitRestorable(t, bucket, liveState(t, m.client))
	})
}

func TestPrefixRestoreNamesAnotherHistory(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		put(t, m.client, "/app/env", "production")
		startBackup(t, m.Cluster, bucket).stop(t)
		put(t, m.client, "/app/extra", "")
		putBack := []string{"restore", "--from", bucket, "--prefix=/app/", endpoints(m.Cluster)}
		require.NotContains(t, succeeds(t, append(putBack, "--dry-run")...), "Warning")
		succeeds(t, append(putBack, "--delete-extra")...)

		m.replace(t, "")
		put(t, m.client, "/app/env", "staging")
		put(t, m.client, "/app/extra", "")
		require.Regexp(t, `Warning: .*another cluster or history: .*"/app/env" differs at revision 2`,
			succeeds(t, append(putBack, "--dry-run")...))
		require.Contains(t, fails(t, append(putBack, "--delete-extra")...), "confirm it with --yes")
		require.Equal(t, "staging", liveState(t, m.client).Keys["/app/env"].Value)
		succeeds(t, putBack...)
		require.Equal(t, "production", liveState(t, m.client).Keys["/app/env"].Value)
	})
}

// rewriteAndCompact leaves no trace of the earlier values of the key "env".
func rewriteAndCompact(t *testing.T, m *member) {
	t.Helper()
	var last int64
	for range 5 {
		last = put(t, m.client, "env", "rewritten")
	}
	ok(m.client.Compact(bounded(t), last, clientv3.WithCompactPhysical()))(t)
}

// savedSnapshot returns a snapshot file of the member, by way of a bucket of its own.
func savedSnapshot(t *testing.T, m *member) string {
	t.Helper()
	bucket := t.TempDir()
	startBackup(t, m.Cluster, bucket).stop(t)
	return restore(t, bucket)
}

// backUpProduction returns a member and its bucket, whose backup has all revisions and is stopped.
func backUpProduction(t *testing.T) (*member, string) {
	t.Helper()
	m, bucket := startMember(t, false), t.TempDir()
	backup := startBackup(t, m.Cluster, bucket)
	backup.catchUp(t)
	put(t, m.client, "schema", "1")
	put(t, m.client, "env", "production")
	backup.stop(t)
	return m, bucket
}

func TestOneEqualKeyDoesNotTakeOverTheBucket(t *testing.T) {
	t.Parallel()
	m, bucket := backUpProduction(t)
	m.replace(t, "")
	put(t, m.client, "schema", "1")
	put(t, m.client, "env", "staging")
	m.replace(t, savedSnapshot(t, m))
	require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
	rewriteAndCompact(t, m)
	require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")

	m.replace(t, "")
	put(t, m.client, "schema", "1")
	rewriteAndCompact(t, m)
	m.restart(t, func(string) {})
	require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
}

// A cluster records only the generation of its last restore, so after two the keys must show its origin.
func TestClusterThatWasRestoredTwice(t *testing.T) {
	t.Parallel()
	m, bucket := backUpProduction(t)
	m.replace(t, restore(t, bucket), "--bump-revision=1000", "--mark-compacted")
	m.replace(t, savedSnapshot(t, m))
	put(t, m.client, "env", "restored")
	copied := t.TempDir()
	require.NoError(t, os.CopyFS(copied, os.DirFS(bucket)))
	startBackup(t, m.Cluster, copied, quickTakeover).stop(t)
	require.Len(t, list(t, copied), 2)

	rewriteAndCompact(t, m)
	require.Contains(t, refusedRun(t, m, bucket), "pass another bucket or prefix as --to")
	prefix := filepath.Join(bucket, "new")
	startBackup(t, m.Cluster, prefix).stop(t)
	require.Equal(t, liveState(t, m.client), fileState(t, restore(t, prefix)))
	require.Equal(t, "production", fileState(t, restore(t, bucket)).Keys["env"].Value)
}

// --force-new-cluster begins a generation, and does not record the previous one in the database.
func TestForcedClusterContinuesItsBackup(t *testing.T) {
	t.Parallel()
	m, bucket := backUpProduction(t)
	m.Kill(t, "s1", syscall.SIGTERM)
	m.Wait(t, "s1")
	m.Restart(t, "s1", "--force-new-cluster=true")
	m.client = m.Client(t)
	put(t, m.client, "env", "forced")
	startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
	require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket, "--timeline=2")))
}

// As after a forced promotion, the original still runs, and its successor has a raised revision.
func TestReplacedClusterDoesNotTakeTheBucketBack(t *testing.T) {
	t.Parallel()
	original, bucket := backUpProduction(t)
	successor, first := startMember(t, false), restore(t, bucket)
	successor.replace(t, first)
	startBackup(t, successor.Cluster, bucket, quickTakeover).stop(t)
	startBackup(t, original.Cluster, bucket, quickTakeover).stop(t) // a mere copy, like a standby, replaces nothing

	successor.replace(t, first, "--bump-revision=1000", "--mark-compacted")
	startBackup(t, successor.Cluster, bucket, quickTakeover).stop(t)
	put(t, original.client, "env", "split")
	require.Contains(t, refusedRun(t, original, bucket), "replaced by a promotion or a restore")
	require.Len(t, list(t, bucket), 4)

	successor.replace(t, first)
	rewriteAndCompact(t, successor)
	startBackup(t, successor.Cluster, bucket, quickTakeover).stop(t)
	require.Len(t, list(t, bucket), 5, "a restore may go back to any timeline")
}
