package snapshot

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// ours are the ways to run Holdfast.
func ours() []framework.Runtime {
	return framework.Runtimes()[1:]
}

func etcd() framework.Runtime { return framework.Runtimes()[0] }

// From etcd into each kind of Holdfast and back into etcd, nothing is lost or changed.
func TestFromEtcdAndBack(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{})
	write(t, source, true)
	alarmed(t, source)
	want := stateOf(t, source, source.Endpoints()[0]).withLeases(t, source, false)
	require.Len(t, want.Leases, 4)
	require.Len(t, want.Alarms, 1)
	require.Positive(t, want.Compact)
	file := save(t, source.Endpoints()[0])
	source.Stop(t)
	for _, runtime := range ours() {
		t.Run(runtime.Name, func(t *testing.T) {
			c := restored(t, runtime, file)
			same(t, want, c, true)
			again := save(t, c.Endpoints()[len(c.Endpoints())-1])
			status := must(t, "etcdutl", "snapshot", "status", again)
			for _, format := range []string{"simple", "json", "fields", "table"} {
				args := []string{"snapshot", "status", again, "-w", format}
				require.Equal(t, must(t, "etcdutl", args...), must(t, "holdfast", args...))
			}
			require.Contains(t, status, fmt.Sprintf(", %d, ", want.Revision))
			writable(t, c, want)
			c.Stop(t)

			back := restored(t, etcd(), again)
			same(t, want, back, true)
			require.Equal(t, "alice\n", must(t, "etcdctl", "--endpoints", back.Endpoints()[0], "user", "list"))
			require.Equal(t, "reader\n", must(t, "etcdctl", "--endpoints", back.Endpoints()[0], "role", "list"))
			writable(t, back, want)
		})
	}
}

// A snapshot of Holdfast restores into Holdfast, one member or three, from any member's own port too.
func TestFromHoldfast(t *testing.T) {
	t.Parallel()
	source := framework.Split(t, framework.Options{})
	write(t, source, false)
	alarmed(t, source)
	want := stateOf(t, source, source.Endpoints()[0]).withLeases(t, source, false)
	through, led := "", leader(t, source)
	for spared := false; !spared; {
		before := len(source.Output(t))
		through = save(t, source.Endpoints()[0])
		if now := leader(t, source); now != led {
			led = now // it may have led already when it was asked
			continue
		}
		require.NotContains(t, ofProcess(source.Output(t)[before:], led), "sending database snapshot", "the leader was not spared")
		spared = true
	}
	files := []string{through}
	for _, member := range members(source) {
		files = append(files, save(t, member))
	}
	old, err := client(t, source, source.Endpoints()[0]).MemberList(bounded(t))
	require.NoError(t, err)
	source.Stop(t)
	for i, runtime := range append([]framework.Runtime{etcd()}, ours()...) {
		t.Run(runtime.Name, func(t *testing.T) {
			c := restored(t, runtime, files[i])
			same(t, want, c, true)
			now, err := client(t, c, c.Endpoints()[0]).MemberList(bounded(t))
			require.NoError(t, err)
			require.NotEqual(t, old.Header.ClusterId, now.Header.ClusterId)
			require.Len(t, now.Members, map[bool]int{true: 3, false: 1}[len(members(c)) == 3])
			writable(t, c, want)
		})
	}
}

// A member that was forgotten when its cluster was restored, and begins without data, gets all of it from the others.
func TestAMemberThatWasNotRestored(t *testing.T) {
	t.Parallel()
	source := framework.Standalone(t, framework.Options{})
	write(t, source, false)
	want := stateOf(t, source, source.Endpoints()[0])
	file := save(t, source.Endpoints()[0])
	source.Stop(t)
	restore, members := from("holdfast", file), 0
	c := framework.StandaloneCluster(t, framework.Options{Before: func(tb testing.TB, name string, flags []string) {
		if members++; members < 3 {
			restore(tb, name, flags)
		}
	}})
	require.Equal(t, 3, members)
	for _, endpoint := range c.Endpoints() {
		own := client(t, c, endpoint)
		require.Eventually(t, func() bool {
			answer, err := own.Status(bounded(t), endpoint)
			return err == nil && answer.Header.Revision >= want.Revision
		}, timeout, 50*time.Millisecond, endpoint)
		require.Equal(t, want, stateOf(t, c, endpoint), endpoint)
	}
}

// leader is the name of the node that leads, once one does.
func leader(t *testing.T, c *framework.Cluster) string {
	t.Helper()
	name := ""
	require.Eventually(t, func() bool {
		for i, endpoint := range members(c) {
			status, err := client(t, c, endpoint).Status(bounded(t), endpoint)
			if err == nil && status.Leader == status.Header.MemberId {
				name = fmt.Sprintf("n%d", i+1)
			}
		}
		return name != ""
	}, timeout, 50*time.Millisecond, "nobody leads")
	return name
}

// ofProcess is what one process said.
func ofProcess(output, name string) string {
	var b strings.Builder
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, name+" ") {
			b.WriteString(line)
		}
	}
	return b.String()
}

// A raised revision is etcd's, to the hash; clients with older revisions hear that theirs are compacted.
func TestRaisedRevision(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{})
	write(t, source, true)
	file, bump := save(t, source.Endpoints()[0]), []string{"--bump-revision", "1000000", "--mark-compacted"}
	before := stateOf(t, source, source.Endpoints()[0])
	source.Stop(t)
	oracle := restored(t, etcd(), file, bump...)
	want := stateOf(t, oracle, oracle.Endpoints()[0])
	require.Equal(t, want.Revision, before.Revision+1_000_000)
	require.Equal(t, want.Revision, want.Compact)
	again := save(t, oracle.Endpoints()[0])
	oracle.Stop(t)
	for _, runtime := range ours() {
		t.Run(runtime.Name, func(t *testing.T) {
			c := restored(t, runtime, file, bump...)
			raised(t, c, want, before.Revision)
			c.Stop(t)
			// What was raised can be raised again, and comes back out of etcd.
			twice := restored(t, runtime, again, bump...)
			require.Equal(t, want.Revision+1_000_000, stateOf(t, twice, twice.Endpoints()[0]).Revision)
		})
	}
}

func raised(t *testing.T, c *framework.Cluster, want state, old int64) {
	t.Helper()
	for _, endpoint := range members(c) {
		require.Equal(t, want, stateOf(t, c, endpoint), endpoint)
	}
	client := client(t, c, c.Endpoints()[0])
	for response := range client.Watch(bounded(t), "key/", clientv3.WithPrefix(), clientv3.WithRev(old)) {
		require.Equal(t, want.Compact, response.CompactRevision)
		require.ErrorIs(t, response.Err(), rpctypes.ErrCompacted)
		break
	}
	_, err := client.Get(bounded(t), "key/00", clientv3.WithRev(old))
	require.ErrorIs(t, err, rpctypes.ErrCompacted)
	watch := client.Watch(bounded(t), "key/00", clientv3.WithRev(want.Revision+1))
	r, err := client.Put(bounded(t), "key/00", "third")
	require.NoError(t, err)
	require.Equal(t, want.Revision+1, r.Header.Revision)
	seen := <-watch
	require.NoError(t, seen.Err())
	require.Equal(t, r.Header.Revision, seen.Events[0].Kv.ModRevision)
}

// The database of a stopped etcd can be restored too, if its missing hash is accepted; a restored member starts again and again,
// whatever --initial-cluster-state says.
func TestCopiedDatabase(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{})
	write(t, source, false)
	want := stateOf(t, source, source.Endpoints()[0])
	source.Stop(t)
	database := filepath.Join(source.Data, "s1", "member", "snap", "db")
	r := run(t, t.TempDir(), "holdfast", "snapshot", "restore", database, "--data-dir", "d")
	require.Equal(t, 1, r.code)
	require.Contains(t, r.stderr, "--skip-hash-check")
	c := framework.Standalone(t, framework.Options{
		Before: from("holdfast", database, "--skip-hash-check"), Args: []string{"--initial-cluster-state", "existing"},
	})
	require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		c.Kill(t, "s1", signal)
		c.Wait(t, "s1")
		c.Start(t, "s1")
		require.Eventually(t, func() bool { return stateOf(t, c, c.Endpoints()[0]).Revision == want.Revision }, timeout, 100*time.Millisecond)
	}
	require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
}
