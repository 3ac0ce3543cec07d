package backup

import (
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

func TestRestartPrunesAFullBucket(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	for _, rejected := range []string{"/snapshots/", "/"} { // the second includes the probe
		backup := startBackup(t, c, store.url, "--snapshot-interval=50ms")
		backup.snapshot(t)
		backup.Kill()
		store.full.Store(&rejected)
		backup = startBackup(t, c, store.url, "--snapshot-interval=1ms", "--retention=1ms")
		backup.snapshot(t)
		backup.Kill()
	}
	succeeds(t, "verify", "--from", store.url)
}

func TestRemainsOfACrashAreRemoved(t *testing.T) {
	t.Parallel()
	c, bucket := framework.Standalone(t, framework.Options{}), t.TempDir()
	backup := startBackup(t, c, bucket, "--retention=100ms")
	backup.catchUp(t)
	create := func(age time.Duration, elements ...string) string {
		path, modified := filepath.Join(elements...), time.Now().Add(-age)
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Chtimes(path, modified, modified))
		return path
	}
	const old = 2 * time.Hour
	kept := []string{create(0, bucket, "unfinished", "upload-1"), create(old, bucket, "unfinished", "notes")}
	stale := create(old, bucket, "unfinished", "upload-2")
	backup.await(t, "it removed "+stale, func() bool { _, err := os.Stat(stale); return os.IsNotExist(err) })
	for _, path := range kept {
		require.FileExists(t, path)
	}
}

func TestSnapshotNeedsNoEarlierSegment(t *testing.T) {
	t.Parallel()
	c, bucket := framework.Standalone(t, framework.Options{}), t.TempDir()
	client := c.Client(t)
	backup := startBackup(t, c, bucket, "--snapshot-interval=100ms")
	backup.catchUp(t)
	lost := put(t, client, "k", "in the lost segment")
	backup.catchUp(t)
	backup.snapshot(t)
	put(t, client, "k", "after the snapshot")
	backup.stop(t)
	require.NoError(t, os.Remove(segmentOf(t, bucket, uint64(lost))))
	require.Equal(t, liveState(t, client), fileState(t, restore(t, bucket)))
}

func TestPrefixRestoreLeavesAKeyWithItsNewLease(t *testing.T) {
	t.Parallel()
	c, bucket, ctx := framework.Standalone(t, framework.Options{}), t.TempDir(), bounded(t)
	client := c.Client(t)
	old, current := ok(client.Grant(ctx, 900))(t).ID, ok(client.Grant(ctx, 900))(t).ID
	put(t, client, "/app/missing", "old", clientv3.WithLease(old))
	put(t, client, "/app/registered", "old", clientv3.WithLease(old))
	startBackup(t, c, bucket).stop(t)
	ok(client.Revoke(ctx, old))(t)
	put(t, client, "/app/registered", "current", clientv3.WithLease(current))
	for _, first := range []bool{true, false} { // the first run grants the old lease again
		out := isPartial(t, "restore", "--from", bucket, "--prefix=/app/", "--include-leased", endpoints(c))
		require.EqualValues(t, current, ok(client.Get(ctx, "/app/registered"))(t).Kvs[0].Lease)
		require.Equal(t, first, strings.Contains(out, "Changed 1 key"), out)
		require.Contains(t, out, "skip     /app/registered (it has a new lease")
	}
}

// The clone has the cluster ID and the revision of the original, and differs only in one deletion.
func TestCloneWaitsForTheBucket(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		var flags []string
		keepFlags := func(_ testing.TB, _ string, given []string) { flags = given }
		c := framework.Standalone(t, framework.Options{Before: keepFlags})
		bucket, client := t.TempDir(), c.Client(t)
		put(t, client, "a", "")
		put(t, client, "b", "")
		original := startBackup(t, c, bucket)
		original.catchUp(t)
		ok(client.Delete(bounded(t), "a"))(t)
		original.stop(t)
		c.Kill(t, "s1", syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, "s1")))
		restoredBy("holdfast", restore(t, bucket, atRevision(3))).Before(t, "s1", flags)
		c.Start(t, "s1")
		ok(c.Client(t).Delete(bounded(t), "b"))(t)

		before := segments(t, bucket)
		clone := startBackup(t, c, bucket, "--takeover-timeout=1h")
		clone.awaitLog(t, "waiting until no instance writes")
		require.Contains(t, clone.Output(), "revision 4 has other contents")
		require.Zero(t, clone.metric("last_success_timestamp_seconds"))
		clone.Kill()
		require.Equal(t, before, segments(t, bucket))

		clone = startBackup(t, c, bucket, "--takeover-timeout=200ms")
		clone.awaitLog(t, "not counting the progress in the bucket")
		clone.await(t, "it took over", func() bool {
			code, _ := clone.get("/health")
			return code == http.StatusOK && clone.metric("last_snapshot_timestamp_seconds") > 0
		})
		require.Equal(t, "new-history", list(t, bucket)[1].Reason)
	})
}
