package snapshot

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// walOnly keeps etcd from committing to its database, so that writes are only in its WAL.
var walOnly = []string{"--backend-batch-interval=1h", "--bcrypt-cost=4"}

// fingerprint returns the mode, modification time and checksum of everything below dir.
func fingerprint(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, path := range contents(t, dir) {
		info, err := os.Stat(path)
		require.NoError(t, err)
		var data []byte
		if !info.IsDir() {
			data, err = os.ReadFile(path)
			require.NoError(t, err)
		}
		files[path] = fmt.Sprint(info.Mode(), info.ModTime(), crc32.ChecksumIEEE(data))
	}
	return files
}

// migrate converts a stopped member, makes it start as Holdfast and returns the command's log.
func migrate(t *testing.T, c *framework.Cluster, name string, flags ...string) string {
	t.Helper()
	source, target := filepath.Join(c.Data, name), filepath.Join(c.Data, name+".holdfast")
	before := fingerprint(t, source)
	r := run(t, t.TempDir(), "holdfast", append([]string{"migrate", "data-dir", "--from", source, "--data-dir", target}, flags...)...)
	require.Zero(t, r.code, r.stderr)
	require.Equal(t, before, fingerprint(t, source))
	require.Contains(t, r.stderr, "etcd can still start on the old directory")
	use(t, c, name, "holdfast", target)
	return r.stderr
}

func statusOf(t *testing.T, c *framework.Cluster, name string) *clientv3.StatusResponse {
	t.Helper()
	status, err := client(t, c, c.ClientURL(name)).Status(bounded(t), c.ClientURL(name))
	require.NoError(t, err)
	return status
}

// roles returns the leader of three members and its followers.
func roles(t *testing.T, c *framework.Cluster) (leader string, followers []string) {
	t.Helper()
	for _, name := range c.Processes() {
		if status := statusOf(t, c, name); status.Leader == status.Header.MemberId {
			leader = name
		} else {
			followers = append(followers, name)
		}
	}
	require.Len(t, followers, 2)
	return leader, followers
}

// propose kills the followers, sends a request to the leader, and kills it once its WAL has the given
// bytes.
func propose(t *testing.T, c *framework.Cluster, leader string, followers []string, logged string, request func(*clientv3.Client)) {
	t.Helper()
	leaderClient, done := client(t, c, c.ClientURL(leader)), make(chan struct{})
	_, err := leaderClient.MemberList(bounded(t)) // connect first: without a quorum the leader soon steps down
	require.NoError(t, err)
	kill(t, c, followers...)
	go func() { defer close(done); request(leaderClient) }()
	require.Eventually(t, func() bool {
		data, err := os.ReadFile(segmentOf(filepath.Join(c.Data, leader)))
		return err == nil && strings.Contains(string(data[:1<<20]), logged)
	}, timeout, 20*time.Millisecond)
	kill(t, c, leader)
	_ = leaderClient.Close() // ends the request
	<-done
}

func segmentOf(dir string) string {
	return filepath.Join(dir, "member", "wal", "0000000000000000-0000000000000000.wal")
}

func TestMigrateKilledMember(t *testing.T) {
	t.Parallel()
	c := framework.Etcd(t, framework.Options{Args: walOnly})
	write(t, c, true)
	alarmed(t, c)
	want, ids, term := stateOf(t, c, c.Endpoints()[0]).withLeases(t, c, false), identityOf(t, c), statusOf(t, c, "s1").RaftTerm
	users := asRoot(t, c, "user list", "role list", "auth status")
	kill(t, c, "s1")
	require.NotContains(t, migrate(t, c, "s1"), `"applied_wal_entries":0`)
	c.Start(t, "s1")
	same(t, want, c, true)
	require.Equal(t, ids, identityOf(t, c))
	require.Equal(t, users, asRoot(t, c, "user list", "role list", "auth status"))
	require.Greater(t, statusOf(t, c, "s1").RaftTerm, term)
	writable(t, c, want)
}

// The database is replaced with an early copy, so the conversion has to replay every request, the
// denied ones too. The last write is above the commit index in the WAL.
func TestMigrateReplaysAuthAndMembers(t *testing.T) {
	t.Parallel()
	walDir := filepath.Join(t.TempDir(), "wal")
	c := framework.Etcd(t, framework.Options{Args: append([]string{"--wal-dir", walDir}, walOnly...)})
	database := filepath.Join(c.Data, "s1", "member", "snap", "db")
	early, err := os.ReadFile(database)
	require.NoError(t, err)
	learner, err := c.Client(t).MemberAddAsLearner(bounded(t), []string{c.Reserve(t, "learner")})
	require.NoError(t, err)
	lease, err := c.Client(t).Grant(bounded(t), 1000)
	require.NoError(t, err)
	asRoot(t, c, "user add root:secret", "user grant-role root root", "user add app:password", "role add app", "user grant-role app app",
		"role grant-permission app readwrite /app/ --prefix", "auth enable", fmt.Sprintf("put /root v --lease %x", lease.ID))
	for _, denied := range []string{"put /other v", "del /root", fmt.Sprintf("lease revoke %x", lease.ID)} {
		require.Contains(t, ctl(t, c, "app:password", denied).stderr, "permission denied")
	}
	require.Zero(t, ctl(t, c, "app:password", "put /app/key v").code)
	describe := []string{"auth status", "user get app", "role get app", "lease list", "member list", "get / --prefix"}
	want := asRoot(t, c, describe...)
	require.Contains(t, want, fmt.Sprintf("%x", learner.Member.ID))
	asRoot(t, c, "put last acknowledged")
	kill(t, c, "s1")
	require.NoError(t, os.WriteFile(database, early, 0o600))

	before, newWAL := fingerprint(t, walDir), filepath.Join(c.Data, "wal")
	migrate(t, c, "s1", "--from-wal-dir", walDir, "--wal-dir", newWAL)
	require.Equal(t, before, fingerprint(t, walDir))
	c.Restart(t, "s1", "--wal-dir", newWAL)
	require.Equal(t, want, asRoot(t, c, describe...))
	require.Equal(t, "last\nacknowledged\n", asRoot(t, c, "get last"))
}

// One follower stops early. The other is killed before its WAL records that the last write is
// committed. The leader has a write that no other member received, and starts last.
func TestMigrateMembersAtDifferentIndexes(t *testing.T) {
	t.Parallel()
	c := framework.EtcdCluster(t, framework.Options{Args: walOnly})
	write(t, c, true)
	ids := identityOf(t, c)
	leader, followers := roles(t, c)
	leaderClient := client(t, c, c.ClientURL(leader))
	put := func(key string) {
		_, err := leaderClient.Put(bounded(t), key, "v")
		require.NoError(t, err)
	}
	put("on three members")
	require.Eventually(t, func() bool {
		return statusOf(t, c, followers[0]).RaftAppliedIndex == statusOf(t, c, leader).RaftIndex
	}, timeout, 10*time.Millisecond)
	kill(t, c, followers[0])
	_, err := leaderClient.Grant(bounded(t), 1000)
	require.NoError(t, err)
	put("on two members")
	put("acknowledged last")
	want, term := stateOf(t, c, c.ClientURL(leader)), statusOf(t, c, leader).RaftTerm
	propose(t, c, leader, followers[1:], "never acknowledged", func(client *clientv3.Client) { _, _ = client.Put(bounded(t), "never acknowledged", "v") })

	migrate(t, c, followers[0])
	require.NotContains(t, migrate(t, c, followers[1]), `"uncommitted_wal_entries":0`)
	require.NotContains(t, migrate(t, c, leader), `"uncommitted_wal_entries":0`)
	c.StartAll(t, followers...)
	c.Start(t, leader)
	require.Equal(t, ids, identityOf(t, c))
	for _, name := range c.Processes() {
		// A member can be ready, and forward reads, before it receives the new term from the leader.
		require.Eventually(t, func() bool { return statusOf(t, c, name).RaftTerm > term }, timeout, 10*time.Millisecond, name)
		leases, err := client(t, c, c.ClientURL(name)).Leases(bounded(t))
		require.NoError(t, err)
		require.Len(t, leases.Leases, 5)
		require.Equal(t, want, stateOf(t, c, c.ClientURL(name)), name)
	}
}

func TestMigrateRefusesAnUndecidedLease(t *testing.T) {
	t.Parallel()
	c := framework.EtcdCluster(t, framework.Options{})
	leader, followers := roles(t, c)
	const ttl, encodedTTL = 1<<28 - 1, "\x08\xff\xff\xff\x7f"
	propose(t, c, leader, followers, encodedTTL, func(client *clientv3.Client) { _, _ = client.Grant(bounded(t), ttl) })
	target := filepath.Join(t.TempDir(), "new")
	r := run(t, t.TempDir(), "holdfast", "migrate", "data-dir", "--from", filepath.Join(c.Data, leader), "--data-dir", target)
	require.Equal(t, 1, r.code)
	require.Contains(t, r.stderr, "only the cluster can decide whether it is committed; start etcd on all members")
	require.NoDirExists(t, target)
}

// The files are arranged as etcd leaves them if it is killed before it installs a received snapshot.
func TestMigrateUsesANewerSnapshotDatabase(t *testing.T) {
	t.Parallel()
	c := framework.Etcd(t, framework.Options{Args: []string{"--snapshot-count=10"}})
	snapDir := filepath.Join(c.Data, "s1", "member", "snap")
	early, err := os.ReadFile(filepath.Join(snapDir, "db"))
	require.NoError(t, err)
	write(t, c, false)
	want := stateOf(t, c, c.Endpoints()[0])
	c.Kill(t, "s1", os.Interrupt)
	c.Wait(t, "s1")
	snapshots, err := filepath.Glob(filepath.Join(snapDir, "*.snap"))
	require.NoError(t, err)
	_, index, _ := strings.Cut(filepath.Base(slices.Max(snapshots)), "-")
	aside := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.Rename(filepath.Join(snapDir, "db"), aside))
	require.NoError(t, os.WriteFile(filepath.Join(snapDir, "db"), early, 0o600))

	r := run(t, t.TempDir(), "holdfast", "migrate", "data-dir", "--from", filepath.Join(c.Data, "s1"), "--data-dir", "new")
	require.Equal(t, 1, r.code)
	require.Contains(t, r.stderr, index+".db does not exist")

	require.NoError(t, os.Rename(aside, filepath.Join(snapDir, index+".db")))
	migrate(t, c, "s1")
	c.Start(t, "s1")
	require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
}

func TestMigrateBadInput(t *testing.T) {
	t.Parallel()
	c := framework.Etcd(t, framework.Options{})
	asRoot(t, c, "put key a-value-to-damage", "put key another")
	good, place := filepath.Join(c.Data, "s1"), t.TempDir()
	refused := func(want string, args ...string) {
		t.Helper()
		before := contents(t, place)
		r := run(t, place, "consensus-node", append([]string{"migrate", "data-dir"}, args...)...)
		require.Equal(t, 1, r.code, r.stderr)
		require.Contains(t, r.stderr, want)
		require.Equal(t, 1, strings.Count(r.stderr, "\n"), r.stderr)
		require.Equal(t, before, contents(t, place))
	}
	refused("in use by a running member", "--from", good, "--data-dir", "new")
	c.Stop(t)
	// The source is read-only from here on.
	chmod := func(change func(fs.FileMode) fs.FileMode) {
		for _, path := range contents(t, good) {
			info, err := os.Stat(path)
			require.NoError(t, err)
			require.NoError(t, os.Chmod(path, change(info.Mode())))
		}
	}
	require.NoError(t, os.CopyFS(filepath.Join(place, "copy"), os.DirFS(good)))
	chmod(func(mode fs.FileMode) fs.FileMode { return mode &^ 0o200 })
	t.Cleanup(func() { chmod(func(mode fs.FileMode) fs.FileMode { return mode | 0o200 }) })
	before := fingerprint(t, good)
	must(t, "consensus-node", "migrate", "data-dir", "--from", good, "--data-dir", filepath.Join(place, "converted"))

	refused("--from is empty", "--data-dir", "new")
	refused("--data-dir is empty", "--from", good)
	refused("exclude each other", "--from", "copy", "--in-place", "--data-dir", "new")
	refused("separate WAL directory", "--from", "copy", "--in-place", "--from-wal-dir", "wal")
	refused("no such file", "--from", "nowhere", "--in-place")
	refused("not a complete data directory", "--from", ".", "--in-place")
	refused("does not exist", "--from", "nowhere", "--data-dir", "new")
	refused("already a Holdfast data directory", "--from", "converted", "--data-dir", "new")
	refused("is not empty", "--from", good, "--data-dir", "converted")
	refused("must stay unchanged", "--from", good, "--data-dir", filepath.Join(good, "new"))
	refused("set --from-wal-dir", "--from", good, "--from-wal-dir", t.TempDir(), "--data-dir", "new")
	require.Equal(t, before, fingerprint(t, good))

	segment := segmentOf(filepath.Join(place, "copy"))
	data, err := os.ReadFile(segment)
	require.NoError(t, err)
	data[strings.Index(string(data), "a-value-to-damage")] ^= 1
	require.NoError(t, os.WriteFile(segment, data, 0o600))
	refused("the WAL is damaged", "--from", "copy", "--data-dir", "new")
	require.NoError(t, os.Truncate(filepath.Join(place, "copy", "member", "snap", "db"), 5000))
	refused("is not a database, or is damaged", "--from", "copy", "--data-dir", "new")
}
