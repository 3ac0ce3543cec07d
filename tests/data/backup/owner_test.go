package backup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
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
		require.Contains(t, fails(t, append(putBack, "--delete-extra")...), "confirm the restore with --yes")
		require.Contains(t, fails(t, putBack...), "confirm the restore with --yes")
		require.Equal(t, "staging", liveState(t, m.client).Keys["/app/env"].Value)
		succeeds(t, append(putBack, "--yes")...)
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
	sim.Parallel(t, func(t *testing.T) {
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
	})
}

// force restarts the member with --force-new-cluster.
func (m *member) force(t *testing.T) {
	t.Helper()
	// A flag that is left set begins no generation, so a start without it comes first.
	for _, flag := range []string{"--force-new-cluster=false", "--force-new-cluster=true"} {
		m.Kill(t, "s1", syscall.SIGTERM)
		m.Wait(t, "s1")
		m.Restart(t, "s1", flag)
	}
	m.client = m.Client(t)
}

// The backup never sees the generations in between, and no key is left that it knows.
func TestRecoveredClusterContinuesItsBackup(t *testing.T) {
	t.Parallel()
	for name, recoverCluster := range map[string]func(*testing.T, *member){
		"forced": func(t *testing.T, m *member) {
			t.Helper()
			m.force(t)
		},
		"restored twice": func(t *testing.T, m *member) {
			t.Helper()
			m.replace(t, savedSnapshot(t, m), "--bump-revision=1000", "--mark-compacted")
			m.replace(t, savedSnapshot(t, m))
		},
		"forced twice, exported and restored": func(t *testing.T, m *member) {
			t.Helper()
			m.force(t)
			m.force(t)
			exported := filepath.Join(t.TempDir(), "exported.db")
			export := exec.Command(framework.Program(t, "holdfast"), "snapshot", "export", savedSnapshot(t, m),
				"--output", exported)
			ok(export.Output())(t)
			m.replace(t, exported)
		},
	} {
		sim.Run(t, name, func(t *testing.T) {
			m, bucket := backUpProduction(t)
			ok(m.client.Delete(bounded(t), "schema"))(t)
			recoverCluster(t, m)
			rewriteAndCompact(t, m)
			startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
			require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket, "--timeline=2")))
			require.Equal(t, "production", fileState(t, restore(t, bucket, "--timeline=1")).Keys["env"].Value)
		})
	}
}

func TestForcedStagingDoesNotTakeOverTheBucket(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := backUpProduction(t)
		m.replace(t, "")
		put(t, m.client, "schema", "1")
		m.force(t)
		rewriteAndCompact(t, m)
		require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
	})
}

// The damaged segment is the one that names the snapshot's generation.
func TestDamageDoesNotChangeTheOwnerOfTheBucket(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket, copied := t.TempDir(), t.TempDir()
		backup := startBackup(t, m.Cluster, bucket)
		backup.catchUp(t)
		put(t, m.client, "env", "production")
		backup.stop(t)
		require.NoError(t, os.WriteFile(segments(t, bucket)[0], []byte("damaged"), 0o600))
		require.NoError(t, os.CopyFS(copied, os.DirFS(bucket)))

		rewriteAndCompact(t, m)
		startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
		require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket, "--timeline=2")))
		if m.tool == "holdfast" {
			m.replace(t, "")
			put(t, m.client, "env", "staging")
			require.Contains(t, refusedRun(t, m, copied), "another cluster with the same ID")
		}
	})
}

// switchServer replaces etcd with Holdfast, or Holdfast with etcd, which keeps the cluster ID.
func (m *member) switchServer(t *testing.T, snapshot string) {
	t.Helper()
	server := "holdfast"
	if m.tool == "holdfast" {
		server, m.tool = "etcd", "etcdutl"
	} else {
		m.tool = "holdfast"
	}
	m.UseBuild(t, "s1", func(tb testing.TB, _ string) string {
		tb.Helper()
		return framework.Program(tb, server)
	})
	m.replace(t, snapshot)
}

// One of the two clusters is etcd. Staging has the ID and the first write of production, and the compaction leaves
// nothing that contradicts the backup.
func TestStagingOnTheOtherServerDoesNotTakeOverTheBucket(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"etcd", "holdfast"} {
		t.Run("production on "+server, func(t *testing.T) {
			t.Parallel()
			m, bucket := startMember(t, true), t.TempDir()
			if server == "holdfast" {
				m.switchServer(t, "")
			}
			put(t, m.client, "schema", "1")
			put(t, m.client, "env", "production")
			startBackup(t, m.Cluster, bucket).stop(t)

			m.switchServer(t, "")
			put(t, m.client, "schema", "1")
			require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
			rewriteAndCompact(t, m)
			require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")

			m.replace(t, restore(t, bucket))
			ok(m.client.Delete(bounded(t), "schema"))(t)
			rewriteAndCompact(t, m)
			startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
			require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket, "--timeline=2")))
		})
	}
}

// A backup that cannot write applies its retention, in case the bucket is full.
func TestStagingDoesNotPruneAFullBucket(t *testing.T) {
	t.Parallel()
	m, store := startMember(t, true), newS3(t)
	production := startBackup(t, m.Cluster, store.url, "--snapshot-interval=50ms")
	production.snapshot(t)
	put(t, m.client, "env", "production")
	production.snapshot(t)
	production.stop(t)

	m.switchServer(t, "")
	rewriteAndCompact(t, m)
	store.full.Store(new("/"))
	staging := startBackup(t, m.Cluster, store.url, "--retention=1ms")
	staging.await(t, "it gave up an attempt", func() bool {
		require.NotContains(t, staging.Output(), "deleted expired objects")
		return strings.Contains(staging.Output(), "cannot write to the bucket")
	})
}

// A queue has no key left from before the compaction, so a backup of etcd cannot demand one.
func TestEtcdThatReplacedEveryKeyContinuesItsBackup(t *testing.T) {
	t.Parallel()
	m, bucket := startMember(t, true), t.TempDir()
	put(t, m.client, "job", "1")
	startBackup(t, m.Cluster, bucket).stop(t)
	ok(m.client.Delete(bounded(t), "job"))(t)
	rewriteAndCompact(t, m)
	startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
	require.Equal(t, "compacted", list(t, bucket)[1].Reason)
}

// As after a forced promotion, the original still runs, and its successor has a raised revision.
func TestReplacedClusterDoesNotTakeTheBucketBack(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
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
	})
}
