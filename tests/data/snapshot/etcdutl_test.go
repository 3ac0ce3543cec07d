package snapshot

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// identity is the cluster ID, the member list and the ID of each member that answers.
type identity struct {
	Cluster          uint64
	Listed, Answered []uint64
}

func identityOf(t *testing.T, c *framework.Cluster) (id identity) {
	t.Helper()
	for _, endpoint := range members(c) {
		status, err := client(t, c, endpoint).Status(bounded(t), endpoint)
		require.NoError(t, err)
		id.Cluster, id.Answered = status.Header.ClusterId, append(id.Answered, status.Header.MemberId)
	}
	list, err := c.Client(t).MemberList(bounded(t))
	require.NoError(t, err)
	for _, m := range list.Members {
		id.Listed = append(id.Listed, m.ID)
	}
	slices.Sort(id.Listed)
	return id
}

// use makes a stopped member start with another program and data directory.
func use(t *testing.T, c *framework.Cluster, name, program, dir string, args ...string) {
	t.Helper()
	c.Redefine(name, func(p *runner.Process) {
		p.Path, p.Args = framework.Program(t, program), append(slices.Clone(p.Args), args...)
		p.Args[slices.Index(p.Args, "--data-dir")+1] = dir
	})
}

func kill(t *testing.T, c *framework.Cluster, names ...string) {
	t.Helper()
	for _, name := range names {
		c.Kill(t, name, syscall.SIGKILL)
	}
}

func TestRestoredByEtcdutl(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{})
	write(t, source, true)
	alarmed(t, source)
	want, file := stateOf(t, source, source.Endpoints()[0]).withLeases(t, source, false), save(t, source.Endpoints()[0])
	kill(t, source, "s1")

	t.Run("three members get etcd's IDs", func(t *testing.T) {
		t.Parallel()
		flags := map[string][]string{}
		c := framework.EtcdCluster(t, framework.Options{Before: func(tb testing.TB, name string, args []string) {
			tb.Helper()
			flags[name] = args
			from("etcdutl", file)(tb, name, args)
		}})
		ids := identityOf(t, c)
		kill(t, c, c.Processes()...)
		for name, args := range flags {
			dir := filepath.Join(c.Data, name+".restored")
			from("etcdutl", file)(t, name, append([]string{"--data-dir", dir}, args...))
			use(t, c, name, "holdfast", dir)
		}
		c.StartAll(t, c.Processes()...)
		require.Equal(t, ids, identityOf(t, c))
		same(t, want, c, true)
		writable(t, c, want)
	})

	t.Run("consensus-node with a revision bump", func(t *testing.T) {
		t.Parallel()
		c := framework.Split(t, framework.Options{Before: from("etcdutl", file, "--bump-revision", "1000", "--mark-compacted")})
		for _, endpoint := range members(c) {
			got := stateOf(t, c, endpoint)
			require.Equal(t, want.Revision+1000, got.Revision)
			require.Equal(t, want.Ranges[want.Revision], got.Ranges[got.Revision])
		}
		r := ctl(t, c, "", "get key/00 --rev 1000")
		require.Contains(t, r.stderr, "compacted")
	})

	// As in kubeadm's runbook, the restore has no member flags and the start has those of the manifest.
	for name, separateWAL := range map[string]bool{"with TLS": false, "with a WAL directory": true} {
		t.Run("without member flags, "+name, func(t *testing.T) {
			t.Parallel()
			var walFlags []string
			if separateWAL {
				walFlags = []string{"--wal-dir", filepath.Join(t.TempDir(), "wal")}
			}
			c := framework.Standalone(t, framework.Options{TLS: !separateWAL, Args: walFlags, Before: func(_ testing.TB, _ string, args []string) {
				must(t, "etcdutl", append([]string{"snapshot", "restore", file, "--data-dir", flag(args, "--data-dir")}, walFlags...)...)
			}})
			const defaultCluster, defaultMember = 0xcdf818194e3a8c32, 0x8e9e05c52164694d // etcd's IDs with default flags
			require.Equal(t, identity{defaultCluster, []uint64{defaultMember}, []uint64{defaultMember}}, identityOf(t, c))
			kill(t, c, "s1")
			c.Start(t, "s1")
			same(t, want, c, true)
		})
	}
}

func TestRestoredByEtcdutlWithAuth(t *testing.T) {
	t.Parallel()
	options := framework.Options{Args: []string{"--bcrypt-cost=4"}}
	source, file := framework.Etcd(t, options), filepath.Join(t.TempDir(), "saved.db")
	asRoot(t, source, "user add root:secret", "user grant-role root root", "put key value", "auth enable", "snapshot save "+file)
	options.Before = from("etcdutl", file)
	c := framework.Standalone(t, options)
	describe := []string{"auth status", "user get root", "get key"}
	require.Equal(t, asRoot(t, source, describe...), asRoot(t, c, describe...))
	require.Contains(t, ctl(t, c, "", "get key").stderr, "user name is empty")
}

func TestRestoredDirectoryInWhichEtcdRanIsRefused(t *testing.T) {
	t.Parallel()
	source := framework.Etcd(t, framework.Options{})
	c := framework.Etcd(t, framework.Options{Before: from("etcdutl", save(t, source.Endpoints()[0]))})
	kill(t, c, "s1")
	dir := filepath.Join(c.Data, "s1")
	before := fingerprint(t, dir)
	r := run(t, t.TempDir(), "holdfast", "--data-dir", dir)
	require.Equal(t, 1, r.code)
	require.Contains(t, r.stderr, "holdfast migrate data-dir --from "+dir)
	require.Equal(t, before, fingerprint(t, dir))
}
