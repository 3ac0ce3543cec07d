package upgrade

import (
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// fill writes history with leases, deletions and a compaction, and returns the compacted revision.
func fill(t *testing.T, client *clientv3.Client) (compacted int64) {
	t.Helper()
	ctx := bounded(t)
	for i := range 60 {
		var options []clientv3.OpOption
		if i%7 == 0 {
			lease, err := client.Grant(ctx, int64(600+i))
			require.NoError(t, err)
			options = append(options, clientv3.WithLease(lease.ID))
		}
		response, err := client.Txn(ctx).Then(
			clientv3.OpPut(fmt.Sprint("key", i%25), strings.Repeat("v", i*300), options...),
			clientv3.OpDelete(fmt.Sprint("key", (i+11)%25)),
		).Commit()
		require.NoError(t, err)
		if i == 20 {
			compacted = response.Header.Revision
			_, err := client.Compact(ctx, compacted, clientv3.WithCompactPhysical())
			require.NoError(t, err)
		}
	}
	return compacted
}

// contents is all that clients can read of the keys and leases.
type contents struct {
	Revisions, Events, Leases []string
	Hash                      uint32
}

// summarize returns a text that covers all fields. Unlike protobuf's own, it is the same in every build, as the
// archives of TestStoredData require.
func summarize(kvs ...*mvccpb.KeyValue) string {
	var text strings.Builder
	for _, kv := range kvs {
		fmt.Fprintf(&text, " %q=%.20q crc:%x create:%d mod:%d version:%d lease:%x",
			kv.Key, kv.Value, crc32.ChecksumIEEE(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	return text.String()
}

func read(t *testing.T, c *framework.Cluster, compacted int64) (all contents) {
	t.Helper()
	ctx, client := bounded(t), c.Client(t)
	// A standby whose primary does not run serves only serializable reads.
	get := func(key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
		return client.Get(ctx, key, append(options, clientv3.WithSerializable())...)
	}
	_, err := client.MemberList(ctx) // linearizable, so the member has applied its log
	require.NoError(t, err)
	now, err := get("key")
	require.NoError(t, err)
	head := now.Header.Revision
	_, err = get("key", clientv3.WithRev(compacted-1))
	require.ErrorIs(t, err, rpctypes.ErrCompacted)
	for revision := compacted; revision <= head; revision++ {
		got, err := get("", clientv3.WithPrefix(), clientv3.WithRev(revision))
		require.NoError(t, err)
		all.Revisions = append(all.Revisions, summarize(got.Kvs...))
	}
	events := client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(compacted+1))
	for seen := compacted; seen < head; {
		response, open := <-events
		require.True(t, open)
		for _, event := range response.Events {
			seen = event.Kv.ModRevision
			all.Events = append(all.Events, event.Type.String()+summarize(event.Kv))
		}
	}
	leases, err := client.Leases(ctx)
	require.NoError(t, err)
	for _, lease := range leases.Leases {
		ttl, err := client.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
		require.NoError(t, err)
		all.Leases = append(all.Leases, fmt.Sprintf("%x %d %q", lease.ID, ttl.GrantedTTL, ttl.Keys))
	}
	slices.Sort(all.Leases)
	require.Len(t, all.Leases, 9)
	hash, err := client.HashKV(ctx, c.Endpoints()[0], head)
	require.NoError(t, err)
	all.Hash = hash.Hash
	return all
}

func members(t *testing.T, client *clientv3.Client) string {
	t.Helper()
	list, err := client.MemberList(bounded(t))
	require.NoError(t, err)
	return fmt.Sprint(list.Header.ClusterId, list.Members)
}

func TestReleasedDataDirectoryOpensAfterKill(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"whole log": nil,
		"cut log":   {"--snapshot-count", "10", "--snapshot-catchup-entries", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := framework.StandaloneCluster(t, framework.Options{
				Build: framework.Released, Args: append(args, "--strict-reconfig-check=false"),
			})
			ctx, client := bounded(t), c.ClientAt(t, c.ClientURL("s1"))
			added, err := client.MemberAddAsLearner(ctx, []string{c.Reserve(t, "gone")})
			require.NoError(t, err)
			_, err = client.MemberRemove(ctx, added.Member.ID)
			require.NoError(t, err)
			added, err = client.MemberAdd(ctx, []string{c.Reserve(t, "s4")})
			require.NoError(t, err)
			c.Join(t, "s4", added.Members)

			compacted := fill(t, client)
			listed := members(t, client)
			before := read(t, c, compacted)
			last, err := client.Put(ctx, "last", "only in the log") // the database commits later
			require.NoError(t, err)
			for _, name := range c.Processes() {
				c.Kill(t, name, syscall.SIGKILL)
				c.UseBuild(t, name, framework.Program)
			}
			c.StartAll(t, c.Processes()...)

			after := read(t, c, compacted)
			require.Equal(t, before.Revisions, after.Revisions[:len(after.Revisions)-1])
			require.Equal(t, before.Events, after.Events[:len(after.Events)-1])
			require.Contains(t, after.Events[len(after.Events)-1], "only in the log")
			require.Equal(t, before.Leases, after.Leases)
			require.Equal(t, listed, members(t, c.Client(t)))
			for _, name := range c.Processes() {
				one := c.ClientAt(t, c.ClientURL(name))
				_, err := one.Get(ctx, "last") // the member has caught up
				require.NoError(t, err)
				hash, err := one.HashKV(ctx, c.ClientURL(name), last.Header.Revision-1)
				require.NoError(t, err)
				require.Equal(t, before.Hash, hash.Hash, name)
			}
		})
	}
}

// restoreWith returns an Options.Before that makes the data directory from a snapshot, with its history.
func restoreWith(program, snapshot string) func(testing.TB, string, []string) {
	return func(tb testing.TB, _ string, flags []string) {
		tb.Helper()
		args := []string{"snapshot", "restore", snapshot, "--bump-revision=0"}
		for _, name := range []string{"--name", "--data-dir", "--initial-cluster", "--initial-cluster-token", "--initial-advertise-peer-urls"} {
			args = append(args, name, flags[slices.Index(flags, name)+1])
		}
		output, err := run(tb.(*testing.T), program, args...)
		require.NoError(tb, err, output)
	}
}

func save(t *testing.T, c *framework.Cluster) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "saved.db")
	_, stderr, err := c.Etcdctl(t, "snapshot", "save", path)
	require.NoError(t, err, stderr)
	return path
}

func TestReleasedSnapshotRestores(t *testing.T) {
	t.Parallel()
	source := framework.Standalone(t, framework.Options{Build: framework.Released})
	compacted := fill(t, source.Client(t))
	want, snapshot := read(t, source, compacted), save(t, source)
	for _, restorer := range []string{framework.Program(t, "holdfast"), framework.Released(t, "holdfast")} {
		restored := framework.Standalone(t, framework.Options{Before: restoreWith(restorer, snapshot)})
		require.Equal(t, want, read(t, restored, compacted))
	}
}
