package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestBothToolsAcceptTheRestoredFile(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"from holdfast": framework.Standalone, "from etcd": framework.Etcd} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, bucket, ctx := start(t, quickPasswords()), t.TempDir(), bounded(t)
			client := c.Client(t)
			put(t, client, "before", "the backup")
			backup := startBackup(t, c, "file://"+bucket, "--user=root:secret")
			backup.catchUp(t)
			lease := ok(client.Grant(ctx, 900))(t).ID
			ok(client.Grant(ctx, 800))(t)
			for i := range 4 { // deleting these keys is a revision of more than one message
				put(t, client, fmt.Sprint("large", i, strings.Repeat("k", 1<<20)), "")
			}
			ok(client.Delete(ctx, "large", clientv3.WithPrefix()))(t)
			put(t, client, "before", "again", clientv3.WithLease(lease))
			ok(client.RoleAdd(ctx, "reader"))(t)
			ok(client.RoleGrantPermission(ctx, "reader", "before", "", clientv3.PermissionType(clientv3.PermRead)))(t)
			ok(client.UserAdd(ctx, "app", "first"))(t)
			ok(client.UserGrantRole(ctx, "app", "reader"))(t)
			ok(client.UserChangePassword(ctx, "app", "second"))(t)
			enableAuth(t, client)
			root := login(t, c, "root", "secret")
			want, hash := liveState(t, root), ok(root.HashKV(ctx, c.Endpoints()[0], 0))(t).Hash
			backup.await(t, "it stored the users", func() bool {
				var enabled bool
				eachRow(t, restore(t, bucket), "auth", func(key, value []byte) { enabled = enabled || string(key)+string(value) == "authEnabled\x01" })
				return enabled
			})
			backup.stop(t)
			c.Stop(t)
			file := restore(t, bucket)
			if name == "from holdfast" {
				require.Equal(t, "1", featureLevel(t, restore(t, bucket, atRevision(want.Revision))))
				require.Equal(t, "2", featureLevel(t, file))
			}
			for _, restored := range []*framework.Cluster{framework.Standalone(t, restoredBy("holdfast", file)), framework.Etcd(t, restoredBy("etcdutl", file))} {
				root := login(t, restored, "root", "secret")
				require.Equal(t, want, liveState(t, root), restored.Name)
				require.Equal(t, hash, ok(root.HashKV(ctx, restored.Endpoints()[0], 0))(t).Hash, "the history has the same bytes")
				require.True(t, ok(root.AuthStatus(ctx))(t).Enabled)
				require.Len(t, ok(login(t, restored, "app", "second").Get(ctx, "before"))(t).Kvs, 1)
				require.Len(t, ok(root.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()))(t).Keys, 1)
			}
		})
	}
}

func featureLevel(t *testing.T, path string) (level string) {
	t.Helper()
	eachRow(t, path, "holdfast_meta", func(key, value []byte) {
		if string(key) == "format" {
			level = string(value)
		}
	})
	return level
}

// The backup is down while the changes are made, so their times must come from the cluster.
func TestRestoreByTime(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, bucket, ctx := framework.Standalone(t, quickPasswords()), t.TempDir(), bounded(t)
		client := c.Client(t)
		tooEarly := time.Now()
		startBackup(t, c, bucket).stop(t)
		want := map[time.Time]state{}
		var lease clientv3.LeaseID
		for _, change := range []func(){
			func() { put(t, client, "a", "1") },
			func() { ok(client.UserAdd(ctx, "app", "password"))(t) },
			func() { lease = ok(client.Grant(ctx, 900))(t).ID },
			func() { put(t, client, "a", "2", clientv3.WithLease(lease)) },
			func() { ok(client.UserDelete(ctx, "app"))(t) },
			func() { ok(client.Revoke(ctx, lease))(t) },
		} {
			change()
			want[time.Now()] = liveState(t, client)
		}
		put(t, client, "last", "")
		startBackup(t, c, bucket).stop(t)
		for at, state := range want {
			require.Equal(t, state, fileState(t, restore(t, bucket, atTime(at))))
		}
		listed := list(t, bucket)[0]
		restore(t, bucket, "--time", listed.FirstTime)
		restore(t, bucket, "--time", listed.LastTime)
		output := filepath.Join(t.TempDir(), "none.db")
		require.Contains(t, fails(t, "restore", "--from", bucket, "--output", output, atTime(tooEarly)),
			"the backup begins after")
		require.Contains(t, fails(t, "restore", "--from", bucket, "--output", output, atTime(time.Now().Add(time.Hour))),
			"can be restored in timeline 1 is 5")
		require.Empty(t, ok(os.ReadDir(filepath.Dir(output)))(t))
	})
}

// More changes than one response of the changelog holds, of leases that have ended before the backup returns.
func TestCatchUpKeepsShortLeases(t *testing.T) {
	t.Parallel()
	c, bucket, ctx := framework.Standalone(t, framework.Options{}), t.TempDir(), bounded(t)
	client := c.Client(t)
	startBackup(t, c, bucket).stop(t)
	want, leases := newState(), make([]clientv3.LeaseID, 1200)
	each := func(call func(i int) error) {
		var group errgroup.Group
		group.SetLimit(100)
		for i := range leases {
			group.Go(func() error { return call(i) })
		}
		require.NoError(t, group.Wait())
	}
	each(func(i int) error {
		granted, err := client.Grant(ctx, int64(1000+i))
		if err == nil {
			leases[i] = granted.ID
		}
		return err
	})
	for i, id := range leases {
		want.Leases[int64(id)] = int64(1000 + i)
	}
	revision := put(t, client, "a", "")
	each(func(i int) error { _, err := client.Revoke(ctx, leases[i]); return err })
	startBackup(t, c, bucket).stop(t)
	require.Equal(t, want.Leases, fileState(t, restore(t, bucket, atRevision(revision))).Leases)
	require.Empty(t, fileState(t, restore(t, bucket)).Leases)
}

func TestUndoDeleteWithTLSAuthAndEncryption(t *testing.T) {
	t.Parallel()
	options := quickPasswords()
	options.TLS, options.Args = true, append(options.Args, "--max-txn-ops=4")
	c, bucket, dir, ctx := framework.Standalone(t, options), t.TempDir(), t.TempDir(), bounded(t)
	enableAuth(t, c.Client(t))
	client := c.ClientAs(t, "root", c.Endpoints()...)
	ok(client.UserAdd(ctx, "app", "password"))(t)
	key, otherKey, password := filepath.Join(dir, "key"), filepath.Join(dir, "other"), filepath.Join(dir, "password")
	succeeds(t, "keygen", "--output", key)
	succeeds(t, "keygen", "--output", otherKey)
	require.NoError(t, os.WriteFile(password, []byte("secret\n"), 0o600))
	keyed, anonymous := "--encryption-key-file="+key, c.TLSFlags(t, "")
	for user, want := range map[string]string{"root:wrong": "authentication failed", "app:password": "permission denied", "": "with the root role"} {
		require.Contains(t, fails(t, slices.Concat([]string{"run", endpoints(c), "--to", bucket, "--user=" + user}, anonymous)...), want)
	}
	backup := startBackup(t, c, bucket, slices.Concat(anonymous, []string{keyed, "--user=root", "--password-file", password})...)
	backup.catchUp(t)
	ok(client.UserChangePassword(ctx, "root", "secret"))(t) // ends the backup's token and its watch
	lease := ok(client.Grant(ctx, 900))(t).ID
	for i := range 10 {
		put(t, client, fmt.Sprint("/app/", i), "a confidential value")
	}
	put(t, client, "/app/leased", "", clientv3.WithLease(lease))
	put(t, client, "/app0", "outside")
	want := liveState(t, client)
	ok(client.Revoke(ctx, lease))(t)
	ok(client.Delete(ctx, "/app/", clientv3.WithPrefix()))(t)
	put(t, client, "/app/0", "a confidential value")
	put(t, client, "/app/1", "changed")
	put(t, client, "/app/new", "")
	last := put(t, client, "/app0", "outside, changed")
	backup.stop(t)

	asRoot := slices.Concat([]string{"--from", bucket, keyed, endpoints(c)}, c.TLSFlags(t, "root"))
	require.Contains(t, succeeds(t, append([]string{"verify"}, asRoot...)...), fmt.Sprint("The cluster has the same hash at revision ", last))
	undo := append([]string{"restore", "--prefix=/app/", "--include-leased", atRevision(want.Revision)}, asRoot...)
	require.Contains(t, succeeds(t, append(undo, "--dry-run", "--delete-extra")...),
		"would restore 9 keys, revert 1 key and delete 1 key.")
	require.Equal(t, last, liveState(t, client).Revision)
	require.Contains(t, succeeds(t, undo...), "restore 9 keys and revert 1 key.\nIt keeps 1 key")
	require.Contains(t, succeeds(t, append(undo, "--delete-extra")...), "will delete 1 key.")
	got := liveState(t, client)
	want.Keys["/app0"] = keyState{Value: "outside, changed"}
	require.Len(t, got.Keys, len(want.Keys))
	for name, k := range want.Keys {
		require.Equal(t, []any{k.Value, k.Lease}, []any{got.Keys[name].Value, got.Keys[name].Lease}, name)
	}
	require.Equal(t, want.Leases, got.Leases)

	for _, path := range append(segments(t, bucket), snapshots(t, bucket)...) {
		data := ok(os.ReadFile(path))(t)
		require.True(t, bytes.Contains(data, []byte("age-encryption.org/v1")) && !bytes.Contains(data, []byte("confidential")), path)
	}
	require.Equal(t, last, list(t, bucket)[0].Last, "listing needs no key")
	require.Contains(t, fails(t, "verify", "--from", bucket), "is encrypted: pass --encryption-key-file")
	require.Contains(t, fails(t, slices.Concat([]string{"run", endpoints(c), "--to", bucket, "--encryption-key-file", otherKey}, c.TLSFlags(t, "root"))...),
		"is encrypted with a key that is not in --encryption-key-file")
	require.NotContains(t, backup.Output(), "secret")
}

// The snapshot needs a multipart upload, and the changes several segments and transactions.
func TestLargeBackup(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	client, value := c.Client(t), make([]byte, 1<<20)
	for i := range 17 {
		rand.Read(value)
		put(t, client, fmt.Sprint("random", i), string(value))
	}
	startBackup(t, c, store.url).stop(t)
	for range 18 {
		put(t, client, "compressible", strings.Repeat("x", 1<<20))
	}
	startBackup(t, c, store.url).stop(t)
	require.True(t, reflect.DeepEqual(liveState(t, client), fileState(t, restore(t, store.url))))
}

func TestSplitSystem(t *testing.T) {
	t.Parallel()
	c, store, ctx := framework.Split(t, quickPasswords()), newS3(t), bounded(t)
	client := c.ClientAt(t, c.ClientURL("proxy2"))
	backup := startBackup(t, c, store.url)
	backup.catchUp(t)
	ok(client.UserAdd(ctx, "app", "password"))(t)
	var want []state
	for _, name := range []string{"proxy1", "hub1", "nats"} {
		c.Kill(t, name, syscall.SIGKILL)
		put(t, client, name, "killed", clientv3.WithLease(ok(client.Grant(ctx, 900))(t).ID))
		want = append(want, liveState(t, client))
	}
	expiring := ok(client.Grant(ctx, 3))(t).ID
	renewing, stopRenewing := context.WithCancel(ctx)
	ok(client.KeepAlive(renewing, expiring))(t)
	put(t, client, "expires", "", clientv3.WithLease(expiring))
	stopRenewing()
	backup.await(t, "the lease expired", func() bool { return ok(client.Get(ctx, "expires"))(t).Count == 0 })
	want = append(want, liveState(t, client))
	backup.stop(t)
	for _, state := range want {
		require.Equal(t, state, fileState(t, restore(t, store.url, atRevision(state.Revision))))
	}
}
