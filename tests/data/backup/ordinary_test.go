package backup

import (
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestRestoredClusterFitsTheSourcesQuota(t *testing.T) {
	t.Parallel()
	const quota = "--quota-backend-bytes=8388608"
	for tool, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"holdfast": framework.Standalone, "etcdutl": framework.Etcd} {
		t.Run(tool, func(t *testing.T) {
			t.Parallel()
			c, bucket := start(t, framework.Options{Args: []string{quota}}), t.TempDir()
			client, backup := c.Client(t), startBackup(t, c, bucket)
			backup.catchUp(t)
			put(t, client, "kept", "from the start")
			put(t, client, "deleted", "")
			ok(client.Delete(bounded(t), "deleted"))(t)
			var compacted int64
			// The history is twice the quota. Each round is small, because the source reuses freed pages late.
			for range 72 {
				compacted = put(t, client, "large", rand.Text()+strings.Repeat("v", 125_000))
				put(t, client, "large", rand.Text()+strings.Repeat("v", 125_000))
				backup.catchUp(t)
				ok(client.Compact(bounded(t), compacted, clientv3.WithCompactPhysical()))(t)
			}
			backup.stop(t)

			options := restoredBy(tool, restore(t, bucket))
			options.Args = append(options.Args, quota)
			restored := start(t, options).Client(t)
			require.Equal(t, liveState(t, client), liveState(t, restored))
			require.Equal(t, ok(client.Get(bounded(t), "large", clientv3.WithRev(compacted)))(t).Kvs[0].Value,
				ok(restored.Get(bounded(t), "large", clientv3.WithRev(compacted)))(t).Kvs[0].Value)
			_, err := restored.Get(bounded(t), "large", clientv3.WithRev(compacted-1))
			require.ErrorContains(t, err, "compacted")
			put(t, restored, "large", strings.Repeat("v", 500_000))
		})
	}
}

func TestInterruptedDownloadsResume(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	client := c.Client(t)
	put(t, client, "in the snapshot", rand.Text())
	backup := startBackup(t, c, store.url)
	backup.catchUp(t)
	put(t, client, "in a segment", rand.Text())
	backup.stop(t)

	store.cutAfter.Store(150)
	require.Equal(t, liveState(t, client), fileState(t, restore(t, store.url)))
	store.cutAfter.Store(-1)
	require.Regexp(t, `snapshots/\S+\.snap: .*EOF`, refusedRestore(t, store.url))
}

// A snapshot has no checksum over its version, flags and encryption header.
func TestDamagedHeaderOfASnapshot(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, key := framework.Standalone(t, framework.Options{}), filepath.Join(t.TempDir(), "key")
		put(t, c.Client(t), "k", "v")
		want := liveState(t, c.Client(t))
		succeeds(t, "keygen", "--output", key)
		for _, flags := range [][]string{nil, {"--encryption-key-file=" + key}} {
			bucket := t.TempDir()
			backup := startBackup(t, c, bucket, append(flags, "--snapshot-interval=100ms")...)
			backup.snapshot(t)
			backup.stop(t)
			path := slices.Max(snapshots(t, bucket))
			intact := ok(os.ReadFile(path))(t)
			for _, offset := range []int{0, 4, 5, 6, 7, 8, 33, 45, 95, 140, len(intact) - 1} {
				damaged := slices.Clone(intact)
				damaged[offset] ^= 1
				require.NoError(t, os.WriteFile(path, damaged, 0o600))
				require.Contains(t, fails(t, append([]string{"verify", "--from", bucket}, flags...)...),
					filepath.Base(path)+" is damaged", offset)
				require.Equal(t, want, fileState(t, restore(t, bucket, flags...)), offset)
			}
		}
	})
}

// putLargest puts the largest value that the cluster accepts.
func putLargest(t *testing.T, client *clientv3.Client, key string, limit int) {
	t.Helper()
	for size := limit; size > 0; size-- {
		if _, err := client.Put(bounded(t), key, strings.Repeat("v", size)); err == nil {
			return
		}
	}
	t.Fatal("no put succeeded")
}

func TestPrefixRestoreOfTheLargestValue(t *testing.T) {
	t.Parallel()
	c, bucket := framework.Standalone(t, framework.Options{Args: []string{"--max-request-bytes=20000"}}), t.TempDir()
	client := c.Client(t)
	put(t, client, "/p/a", "")
	putLargest(t, client, "/p/b", 20000)
	put(t, client, "/p/c", "")
	startBackup(t, c, bucket).stop(t)
	ok(client.Delete(bounded(t), "/p/", clientv3.WithPrefix()))(t)
	undo := []string{"restore", "--from", bucket, "--prefix=/p/", endpoints(c)}
	for _, mode := range []string{"--dry-run", "--yes"} {
		require.Contains(t, isPartial(t, append(undo, mode)...), "skip     /p/b (too large for a transaction")
	}
	require.Len(t, liveState(t, client).Keys, 2, "one key does not block the others")
}

func TestFindInspectAndUndo(t *testing.T) {
	t.Parallel()
	c, other, bucket := framework.Standalone(t, framework.Options{}), framework.Standalone(t, framework.Options{}), t.TempDir()
	client, backup := c.Client(t), startBackup(t, c, bucket, "--retention=7d")
	backup.catchUp(t)
	lease := ok(client.Grant(bounded(t), 900))(t).ID
	put(t, client, "/app/a", "1", clientv3.WithLease(lease))
	put(t, client, "/app/b\n", "2")
	put(t, client, "/other", "")
	ok(client.Revoke(bounded(t), lease))(t)
	put(t, client, "/app/new", "")
	backup.stop(t)

	require.Regexp(t, `^REVISION +TIME +SIZE +CHANGE\n6 .* created /app/new\n5 .* deleted /app/a\n`+
		`3 .* created "/app/b\\n"\n2 .* created /app/a\n$`, succeeds(t, "log", "--from", bucket, "--prefix=/app/"))
	require.Contains(t, fails(t, "log"), "--from is required")
	require.Contains(t, fails(t, "log", "--from", bucket, "--prefix=/ap/"), "no key matches")
	var page struct {
		Changes []struct {
			Revision int64
			Key      []byte
		}
	}
	require.NoError(t, json.Unmarshal([]byte(succeeds(t, "log", "--from", bucket, "--prefix=/o", "-w", "json")), &page))
	require.Equal(t, []any{int64(4), "/other"}, []any{page.Changes[0].Revision, string(page.Changes[0].Key)})
	require.Regexp(t, `revision 4 \(timeline 1, 20\S+\) .* 3 keys, 1 leases, 0 users`,
		succeeds(t, "restore", "--from", bucket, atRevision(4), "--output", filepath.Join(t.TempDir(), "db")))

	undo := []string{"restore", "--from", bucket, atRevision(4), "--prefix=/app/", "--include-leased"}
	require.Contains(t, succeeds(t, append(undo, endpoints(c), "--to-prefix=/old/")...),
		"/app/ as /old/ from revision 4")
	got := liveState(t, client)
	require.Equal(t, []any{"1", "2", 5}, []any{got.Keys["/old/a"].Value, got.Keys["/old/b\n"].Value, len(got.Keys)})
	require.EqualValues(t, lease, got.Keys["/old/a"].Lease, "the copy of a lock must not be permanent")
	require.Contains(t, fails(t, append(undo, endpoints(c), "--to-prefix=/", "--delete-extra")...), "would delete the keys under --prefix")
	require.Contains(t, succeeds(t, append(undo, endpoints(c), "--delete-extra", "--dry-run")...),
		"  delete   /app/new\n  restore  /app/a\n")

	put(t, other.Client(t), "/app/theirs", "")
	require.Contains(t, fails(t, append(undo, endpoints(other), "--delete-extra")...), "confirm the restore with --yes")
	require.Len(t, liveState(t, other.Client(t)).Keys, 1)
	succeeds(t, append(undo, endpoints(other), "--delete-extra", "--yes")...)
	require.NotContains(t, liveState(t, other.Client(t)).Keys, "/app/theirs")

	last := ok(time.Parse(time.RFC3339, list(t, bucket)[0].LastTime))(t).In(time.FixedZone("", -5*3600))
	for _, layout := range []string{"2006-01-02 15:04:05.000-07:00", "2006-01-02T15:04:05.000-0700", "2006-01-02T15:04:05,000-07", "2006-01-02 15:04:05.000 -0700"} {
		require.EqualValues(t, 6, fileState(t, restore(t, bucket, "--time", last.Format(layout))).Revision, layout)
	}
	require.Contains(t, refusedRestore(t, bucket, "--time=2001-01-31 09:30:00+00:00"), "the backup begins after 2001-01-31T09:30:00.000Z")
	local := time.Date(2001, 1, 31, 9, 30, 0, 0, time.Local).UTC().Format("2006-01-02T15:04:05.000Z")
	inOurZone := command(bounded(t), t, "restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db"), "--time=2001-01-31 09:30")
	if zone, set := os.LookupEnv("TZ"); set {
		inOurZone.Env = append(inOurZone.Env, "TZ="+zone)
	}
	refusal, _ := inOurZone.CombinedOutput()
	require.Contains(t, string(refusal), "the backup begins after "+local)
}

func TestS3WithAPrivateCAAndAnAbandonedUpload(t *testing.T) {
	t.Parallel()
	c, store, bundle := framework.Standalone(t, framework.Options{}), newS3(t), filepath.Join(t.TempDir(), "ca.pem")
	location, endpoint, _ := strings.Cut(store.url, "endpoint=")
	call := func(method, path string) string {
		request := ok(http.NewRequestWithContext(bounded(t), method, endpoint+"/backups"+path, nil))(t)
		request.Header.Set("Authorization", "Credential="+accessKey+"/")
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		defer response.Body.Close()
		return string(ok(httputil.DumpResponse(response, true))(t))
	}
	call(http.MethodPost, "/prod/a/snapshots/abandoned.snap?uploads")
	call(http.MethodPost, "/prod/b/snapshots/of-another-backup.snap?uploads")
	require.Contains(t, call(http.MethodGet, "?uploads"), "abandoned")
	backup := startBackup(t, c, store.url)
	backup.await(t, "it removed the upload", func() bool { return !strings.Contains(call(http.MethodGet, "?uploads"), "abandoned") })
	require.Contains(t, call(http.MethodGet, "?uploads"), "of-another-backup")
	backup.stop(t)

	secure := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(ok(url.Parse(endpoint))(t)))
	defer secure.Close()
	require.NoError(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600))
	for file, want := range map[string]string{bundle: "first", "": "unknown authority", os.DevNull: "AWS_CA_BUNDLE"} {
		cmd := command(bounded(t), t, "list", "--from", location+"endpoint="+secure.URL)
		cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE="+file)
		out, err := cmd.CombinedOutput()
		require.Equal(t, file == bundle, err == nil, "%s", out)
		require.Contains(t, string(out), want)
	}
}
