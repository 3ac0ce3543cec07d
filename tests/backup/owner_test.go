package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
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
