package backup

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const quickTakeover = "--takeover-timeout=300ms"

// member is a cluster of one member whose data a test can replace.
type member struct {
	*framework.Cluster
	client *clientv3.Client
	flags  []string
	// tool restores snapshots for it.
	tool string
}

func startMember(t *testing.T, etcd bool) *member {
	t.Helper()
	m, start, options := &member{tool: "holdfast"}, framework.Standalone, quickPasswords()
	if etcd {
		m.tool, start = "etcdutl", framework.Etcd
	}
	options.Args = append(options.Args, "--heartbeat-interval=20", "--election-timeout=200")
	options.Before = func(_ testing.TB, _ string, given []string) { m.flags = given }
	m.Cluster = start(t, options)
	m.client = m.Client(t)
	return m
}

func eachSource(t *testing.T, test func(*testing.T, *member)) {
	t.Helper()
	for name, etcd := range map[string]bool{"holdfast": false, "etcd": true} {
		sim.RunIf(t, !etcd, name, func(t *testing.T) { test(t, startMember(t, etcd)) })
	}
}

// restart kills the member and starts it again after change has run.
func (m *member) restart(t *testing.T, change func(dir string)) {
	t.Helper()
	m.Kill(t, "s1", syscall.SIGKILL)
	change(filepath.Join(m.Data, "s1"))
	m.Start(t, "s1")
	m.client = m.Client(t)
}

// replace restarts the member from a snapshot file, or empty if there is none.
func (m *member) replace(t *testing.T, snapshot string, flags ...string) {
	t.Helper()
	m.restart(t, func(dir string) {
		require.NoError(t, os.RemoveAll(dir))
		if snapshot != "" {
			restoredBy(m.tool, snapshot, flags...).Before(t, "s1", m.flags)
		}
	})
}

func refusedRestore(t *testing.T, bucket string, flags ...string) string {
	t.Helper()
	return fails(t, append([]string{"restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db")}, flags...)...)
}

// Both histories end with the same revision, and all their counters are equal.
func TestRestoredClusterWithTheSameCounters(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(t *testing.T, client *clientv3.Client, value string){
		"keys": func(t *testing.T, client *clientv3.Client, value string) {
			t.Helper()
			put(t, client, "db", value)
		},
		"users": func(t *testing.T, client *clientv3.Client, value string) {
			t.Helper()
			ok(client.UserAdd(bounded(t), value, "password"))(t)
		},
	} {
		for _, paused := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/paused=", paused), func(t *testing.T) {
				t.Parallel()
				eachSource(t, func(t *testing.T, m *member) {
					bucket := t.TempDir()
					if m.tool == "etcdutl" { // an etcd that is restored to no keys is like any other with its ID
						put(t, m.client, "shared", "")
					}
					backup := startBackup(t, m.Cluster, bucket, quickTakeover)
					backup.catchUp(t)
					before := restore(t, bucket)
					write(t, m.client, "WRONG")
					put(t, m.client, "release", "v2")
					old := liveState(t, m.client)
					backup.awaitRestorable(t, bucket, old)
					if paused {
						require.NoError(t, backup.Signal(syscall.SIGSTOP))
					} else {
						backup.stop(t)
					}

					m.replace(t, before)
					write(t, m.client, "right")
					put(t, m.client, "release", "v2")
					fails(t, "verify", "--from", bucket, endpoints(m.Cluster))
					if paused {
						require.NoError(t, backup.Signal(syscall.SIGCONT))
					} else {
						backup = startBackup(t, m.Cluster, bucket, quickTakeover)
					}
					backup.await(t, "it started a timeline", func() bool { return len(list(t, bucket)) == 2 })
					backup.stop(t)
					require.Equal(t, "new-history", list(t, bucket)[1].Reason)
					require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket, "--timeline=2")))
					require.Equal(t, old, fileState(t, restore(t, bucket, "--timeline=1")))
					succeeds(t, "verify", "--from", bucket, endpoints(m.Cluster))
				})
			})
		}
	}
}

// A copy of the data directory has the generation of the original, so only the contents differ.
func TestDataDirectoryFromACopyStartsATimeline(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket, copied := startMember(t, false), t.TempDir(), t.TempDir()
		m.restart(t, func(dir string) { require.NoError(t, os.CopyFS(copied, os.DirFS(dir))) })
		backup := startBackup(t, m.Cluster, bucket)
		backup.catchUp(t)
		put(t, m.client, "db", "WRONG")
		put(t, m.client, "release", "v2")
		backup.stop(t)
		m.restart(t, func(dir string) {
			require.NoError(t, os.RemoveAll(dir))
			require.NoError(t, os.Rename(copied, dir))
		})
		put(t, m.client, "db", "right")
		put(t, m.client, "release", "v2")

		backup = startBackup(t, m.Cluster, bucket, quickTakeover)
		backup.await(t, "it raised the alert", func() bool { return backup.metric("last_gap_timestamp_seconds") > 0 })
		backup.stop(t)
		require.Equal(t, "right", fileState(t, restore(t, bucket, "--timeline=2")).Keys["db"].Value)
	})
}

// The bucket's newest snapshot is replaced with one of other data, so the replay is wrong.
func TestSnapshotThatContradictsTheBackupStartsATimeline(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		bucket, foreign, m := t.TempDir(), t.TempDir(), startMember(t, false)
		put(t, m.client, "db", "WRONG")
		startBackup(t, m.Cluster, foreign).stop(t)
		m.replace(t, "")
		put(t, m.client, "db", "right")
		startBackup(t, m.Cluster, bucket).stop(t)
		require.NoError(t, os.Rename(snapshots(t, foreign)[0], snapshots(t, bucket)[0]))

		backup := startBackup(t, m.Cluster, bucket, quickTakeover, "--snapshot-interval=300ms")
		backup.awaitLog(t, "continuing the backup")
		backup.await(t, "it raised the alert", func() bool { return backup.metric("last_gap_timestamp_seconds") > 0 })
		backup.stop(t)
		require.Equal(t, "right", fileState(t, restore(t, bucket, "--timeline=2")).Keys["db"].Value)
	})
}

func TestCompactedSourceMustDescendFromTheBackup(t *testing.T) {
	t.Parallel()
	m, bucket := startMember(t, true), t.TempDir()
	rewrite := func(key string, times int) {
		var last int64
		for range times {
			last = put(t, m.client, key, "")
		}
		ok(m.client.Compact(bounded(t), last))(t)
	}
	put(t, m.client, "a", "")
	startBackup(t, m.Cluster, bucket).stop(t)
	rewrite("a", 5)
	startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
	require.Equal(t, "compacted", list(t, bucket)[1].Reason)

	m.replace(t, "")
	rewrite("b", 10)
	require.Contains(t, refusedRun(t, m, bucket), "another cluster with the same ID")
}

func TestRestoreAfterALostVolumeAsksForTheTimeline(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		put(t, m.client, "a", "1")
		want := liveState(t, m.client)
		backup := startBackup(t, m.Cluster, bucket, quickTakeover)
		backup.catchUp(t)
		m.replace(t, "")
		backup.await(t, "it started a timeline", func() bool { return len(list(t, bucket)) == 2 })
		backup.stop(t)
		require.Regexp(t, `choose one with --timeline: timeline 1 has revisions 2 to 2, .*; timeline 2 \(new-history\) has revisions 1 to 1`, refusedRestore(t, bucket))
		require.Equal(t, want, fileState(t, restore(t, bucket, "--timeline=1")))
		require.Equal(t, want, fileState(t, restore(t, bucket, atRevision(2))), "only one timeline has it")
	})
}

// A revision bump looks like a compaction.
func TestBumpedRestoreIsANewHistory(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		put(t, m.client, "a", "1")
		backup := startBackup(t, m.Cluster, bucket)
		backup.catchUp(t)
		put(t, m.client, "a", "2")
		backup.stop(t)
		m.replace(t, restore(t, bucket, atRevision(2)), "--bump-revision=1000", "--mark-compacted")
		startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
		require.Equal(t, "new-history", list(t, bucket)[1].Reason)
		require.Contains(t, refusedRestore(t, bucket), "--timeline")
	})
}

// The restart makes the member forget when it applied the write.
func TestRestoreRefusesATimeThatItCannotPlace(t *testing.T) {
	t.Parallel()
	eachSource(t, func(t *testing.T, m *member) {
		bucket := t.TempDir()
		put(t, m.client, "/p/old", "")
		startBackup(t, m.Cluster, bucket).stop(t)
		stopped := list(t, bucket)[0].LastTime
		put(t, m.client, "/p/new", "")
		between := time.Now()
		m.restart(t, func(string) {})
		backup := startBackup(t, m.Cluster, bucket)
		backup.catchUp(t)
		after := time.Now()
		backup.stop(t)

		require.Regexp(t, `revision 2 was committed before .*revision 3 .*choose a revision`,
			fails(t, "restore", "--from", bucket, atTime(between), "--prefix=/p/", "--delete-extra", endpoints(m.Cluster)))
		require.Len(t, liveState(t, m.client).Keys, 2)
		require.EqualValues(t, 2, fileState(t, restore(t, bucket, "--time", stopped)).Revision)
		require.EqualValues(t, 3, fileState(t, restore(t, bucket, atTime(after))).Revision)
	})
}

func TestLostObjectsAreReplaced(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{".", "snapshots", "segments", "segments/00000000/000000000002.seg"} {
		sim.Run(t, lost, func(t *testing.T) {
			m, bucket := startMember(t, false), filepath.Join(t.TempDir(), "bucket")
			backup := startBackup(t, m.Cluster, bucket)
			backup.catchUp(t)
			put(t, m.client, "a", "1")
			backup.catchUp(t)
			require.NoError(t, os.Rename(filepath.Join(bucket, lost), filepath.Join(t.TempDir(), "lost")))
			backup.awaitLog(t, "the bucket has lost")
			require.Positive(t, backup.metric("errors_total"))
			require.Positive(t, backup.metric("last_gap_timestamp_seconds"))
			put(t, m.client, "a", "2")
			backup.catchUp(t)
			require.Equal(t, liveState(t, m.client), fileState(t, restore(t, bucket)))
			code, _ := backup.get("/health")
			require.Equal(t, http.StatusOK, code)
		})
	}
}

func TestVerifyNoticesAStoppedBackup(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := startMember(t, false), t.TempDir()
		backup := startBackup(t, m.Cluster, bucket, "--takeover-timeout=4s")
		backup.catchUp(t)
		require.Contains(t, succeeds(t, "verify", "--from", bucket, endpoints(m.Cluster)),
			"The backup is 0 revisions behind the cluster")
		backup.stop(t)
		require.Eventually(t, func() bool {
			out, _ := outcome(t, "verify", "--from", bucket, endpoints(m.Cluster))
			return strings.Contains(out, "the backup has stopped: it is 0 revisions behind")
		}, timeout, 500*time.Millisecond)
		put(t, m.client, "a", "1")
		require.Contains(t, fails(t, "verify", "--from", bucket, endpoints(m.Cluster)),
			"the backup has stopped: it is 1 revisions behind")
	})
}

// The clone has all of the original's history, but the backup in the bucket is not of the clone.
func TestPassiveOfAnExactCloneCountsNoProgress(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := startMember(t, false), t.TempDir()
		put(t, m.client, "a", "1")
		startBackup(t, m.Cluster, bucket).stop(t)
		m.replace(t, restore(t, bucket))
		clone := startBackup(t, m.Cluster, bucket, "--takeover-timeout=10s")
		clone.await(t, "it judged the bucket", func() bool {
			return strings.Contains(clone.Output(), "not counting the progress") ||
				clone.metric("last_success_timestamp_seconds") > 0
		})
		require.Contains(t, clone.Output(), "not counting the progress")
	})
}
