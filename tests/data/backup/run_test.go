package backup

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestCompactionLeavesARecordedGap(t *testing.T) {
	t.Parallel()
	c, bucket := framework.Standalone(t, framework.Options{}), t.TempDir()
	client := c.Client(t)
	put(t, client, "a", "2")
	before := liveState(t, client)
	startBackup(t, c, bucket).stop(t)
	for range 3 {
		put(t, client, "a", "3 to 5")
	}
	ok(client.Compact(bounded(t), 5))(t)
	backup := startBackup(t, c, bucket, "--takeover-timeout=200ms")
	backup.catchUp(t)
	require.Positive(t, backup.metric("last_gap_timestamp_seconds"))
	put(t, client, "a", "6")
	backup.stop(t)

	table := succeeds(t, "list", "--from", bucket)
	require.Regexp(t, `\n1 +first +\w+ +2-2 .*\n2 +compacted +\w+ +5-6 .*\nGap: revisions 3 to 4 cannot be restored`, table)
	require.Equal(t, before, fileState(t, restore(t, bucket, atRevision(2))))
	require.Equal(t, liveState(t, client), fileState(t, restore(t, bucket)))
	require.Contains(t, fails(t, "restore", "--from", bucket, atRevision(4), "--output", filepath.Join(t.TempDir(), "db")),
		"revision 4 is not in the backup: the last revision that can be restored in timeline 1 is 2")
	succeeds(t, "verify", "--from", bucket)
}

// The restored member keeps its cluster ID and passes the old revision before the backup returns, so
// only the contents of a revision show the difference.
func TestRestoredClusterGetsANewTimeline(t *testing.T) {
	t.Parallel()
	var flags []string
	c := framework.Standalone(t, framework.Options{Before: func(_ testing.TB, _ string, given []string) { flags = given }})
	bucket, client := t.TempDir(), c.Client(t)
	backup := startBackup(t, c, bucket)
	backup.catchUp(t)
	put(t, client, "a", "shared")
	put(t, client, "a", "old history")
	old := liveState(t, client)
	backup.stop(t)
	c.Kill(t, "s1", syscall.SIGKILL)
	require.NoError(t, os.RemoveAll(filepath.Join(c.Data, "s1")))
	restoredBy("holdfast", restore(t, bucket, atRevision(2))).Before(t, "s1", flags)
	c.Start(t, "s1")
	client = c.Client(t)
	put(t, client, "a", "new history")
	backup = startBackup(t, c, bucket, "--takeover-timeout=200ms")
	backup.awaitLog(t, "revision 3 has other contents")
	backup.stop(t)

	ranges := list(t, bucket)
	require.Len(t, ranges, 2)
	require.Equal(t, "new-history", ranges[1].Reason)
	require.Contains(t, refusedRestore(t, bucket, atRevision(3)), "revision 3 differs between timelines")
	require.Equal(t, liveState(t, client), fileState(t, restore(t, bucket, atRevision(3), "--timeline=2")))
	require.Equal(t, old, fileState(t, restore(t, bucket, atRevision(3), "--timeline=1")))
}

func TestTwoInstancesOnOneBucket(t *testing.T) {
	t.Parallel()
	for name, newBucket := range map[string]func(*testing.T) string{
		"directory": (*testing.T).TempDir, "s3": func(t *testing.T) string { return newS3(t).url },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkTakeover(t, newBucket(t))
		})
	}
}

// checkTakeover pauses and then kills the active one of two instances.
func checkTakeover(t *testing.T, bucket string) {
	c := framework.Standalone(t, framework.Options{})
	client := c.Client(t)
	const quickly = "--takeover-timeout=1s"
	pair := []*instance{startBackup(t, c, bucket, quickly), startBackup(t, c, bucket, quickly)}
	var active, passive *instance
	settle := func() bool {
		put(t, client, "k", time.Now().String())
		pair[0], pair[1] = pair[1], pair[0]
		active, passive = pair[0], pair[1]
		return active.metric("active") == 1 && passive.metric("active") == 0 &&
			strings.Contains(passive.Output(), "standing by")
	}
	pair[0].await(t, "one stood by", settle)
	passive.catchUp(t)
	require.NoError(t, active.Signal(syscall.SIGSTOP))
	put(t, client, "k", "while paused")
	passive.await(t, "it took over", func() bool { return passive.metric("active") == 1 })
	passive.catchUp(t)
	require.NoError(t, active.Signal(syscall.SIGCONT))
	pair[0].await(t, "one stood by again", settle)
	active.Kill()
	put(t, client, "k", "after the kill")
	passive.stop(t)
	ranges := list(t, bucket)
	require.Len(t, ranges, 1)
	require.Equal(t, liveState(t, client).Revision, ranges[0].Last)
	succeeds(t, "verify", "--from", bucket, endpoints(c))
}

func TestAnotherClusterWaitsForTheBucket(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		first, second := framework.Standalone(t, framework.Options{}), framework.Standalone(t, framework.Options{})
		bucket := t.TempDir()
		put(t, second.Client(t), "second", "")
		owner := startBackup(t, first, bucket)
		owner.catchUp(t)
		other := startBackup(t, second, bucket, "--takeover-timeout=1h")
		other.awaitLog(t, "the bucket holds the backup of another cluster")
		put(t, first.Client(t), "first", "")
		owner.stop(t)
		require.Zero(t, other.metric("last_success_timestamp_seconds"))
		other.Kill()
		require.Len(t, list(t, bucket), 1)
		require.Contains(t, fails(t, "verify", "--from", bucket, endpoints(second)),
			"at revision 2 the cluster has 1 keys with the hash")

		before := segments(t, bucket)
		require.Contains(t, fails(t, "run", "--to", bucket, endpoints(second), "--flush-interval=50ms", quickTakeover),
			"pass another bucket or prefix")
		require.Equal(t, before, segments(t, bucket))
		require.Contains(t, fileState(t, restore(t, bucket)).Keys, "first")
	})
}

// A restore with a new token or address changes the cluster ID. The backup's last state has no key left.
func TestRestoredClusterWithANewIDKeepsTheBucket(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"plain": nil, "bumped": {"--bump-revision=1000", "--mark-compacted"}} {
		sim.Run(t, name, func(t *testing.T) {
			m := startMember(t, false)
			bucket := t.TempDir()
			backup := startBackup(t, m.Cluster, bucket)
			backup.catchUp(t)
			put(t, m.client, "a", "first")
			good := put(t, m.client, "a", "good")
			ok(m.client.Delete(bounded(t), "a"))(t)
			backup.stop(t)

			restored := framework.Standalone(t, restoredBy("holdfast", restore(t, bucket, atRevision(good)), flags...))
			put(t, restored.Client(t), "a", "new")
			startBackup(t, restored, bucket, quickTakeover).stop(t)
			require.Equal(t, "new", fileState(t, restore(t, bucket, "--timeline=2")).Keys["a"].Value)
		})
	}
}

func TestRunningBackupFollowsAReplacementWithANewID(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := startMember(t, false)
		bucket := t.TempDir()
		put(t, m.client, "a", "1")
		backup := startBackup(t, m.Cluster, bucket, quickTakeover)
		backup.catchUp(t)
		m.Kill(t, "s1", syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(m.Data, "s1")))
		m.Restart(t, "s1", "--initial-cluster-token=replaced")
		backup.await(t, "it started a timeline", func() bool { return len(list(t, bucket)) == 2 })
		backup.stop(t)
	})
}

func TestOutageOfTheStoreShowsInMetrics(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	client := c.Client(t)
	backup := startBackup(t, c, store.url, "--takeover-timeout=500ms")
	backup.catchUp(t)
	store.down.Store(true)
	last := put(t, client, "a", "")
	backup.await(t, "it reported the outage", func() bool {
		code, _ := backup.get("/health")
		return code == http.StatusServiceUnavailable && backup.metric("errors_total") > 0 && backup.metric("lag_revisions") == 1
	})
	require.Greater(t, backup.metric("lag_seconds"), 1.0)
	store.down.Store(false)
	backup.await(t, "it recovered", func() bool {
		code, _ := backup.get("/health")
		return code == http.StatusOK && int64(backup.metric("revision")) == last && backup.metric("lag_revisions") == 0
	})

	rules := ok(os.ReadFile(filepath.Join(ok(framework.Root())(t), "deploy/prometheus/alerts.yml")))(t)
	named := regexp.MustCompile(`holdfast_backup_(\w+)`).FindAllSubmatch(rules, -1)
	require.NotEmpty(t, named)
	for _, name := range named {
		require.GreaterOrEqual(t, backup.metric(string(name[1])), 0.0, "an alert rule names %s", name[0])
	}
}

func TestRetentionKeepsWhatRestoresNeed(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	client := c.Client(t)
	const retention = time.Second
	backup := startBackup(t, c, store.url, "--snapshot-interval=200ms", "--retention="+retention.String())
	backup.catchUp(t)
	states := map[int64]state{}
	backup.await(t, "it deleted the first snapshots", func() bool {
		states[put(t, client, "k", fmt.Sprint(len(states)))] = liveState(t, client)
		return strings.Count(backup.Output(), "deleted expired objects") >= 3 && list(t, store.url)[0].First > 1
	})
	backup.stop(t)
	kept := list(t, store.url)
	require.Len(t, kept, 1)
	require.Less(t, ok(time.Parse(time.RFC3339, kept[0].FirstTime))(t), time.Now().Add(-retention+time.Millisecond))
	for _, revision := range []int64{kept[0].First, (kept[0].First + kept[0].Last) / 2, kept[0].Last} {
		require.Equal(t, states[revision], fileState(t, restore(t, store.url, atRevision(revision))))
	}
	succeeds(t, "verify", "--from", store.url)
}

func TestStatus400AtTheStart(t *testing.T) {
	t.Parallel()
	c, store := framework.Standalone(t, framework.Options{}), newS3(t)
	for _, code := range []string{"AuthorizationHeaderMalformed", "ExpiredToken"} {
		store.badRequest.Store(&code)
		backup := startBackup(t, c, store.url)
		backup.Await(t, "the bucket cannot be used")
		require.Equal(t, 1, backup.ExitCode(t))
		require.Contains(t, backup.Output(), code)
	}
	store.badRequest.Store(new("IncompleteBody"))
	backup := startBackup(t, c, store.url)
	backup.Await(t, "retrying")
	store.badRequest.Store(nil)
	backup.catchUp(t)
}

func TestBadInput(t *testing.T) {
	t.Parallel()
	dir, store := t.TempDir(), newS3(t)
	store.careless.Store(true)
	existing := filepath.Join(dir, "existing")
	require.NoError(t, os.WriteFile(existing, []byte("precious"), 0o600))
	absent := "--endpoints=unix://" + dir + "/absent"
	run, restore := []string{"run", absent, "--to"}, []string{"restore", "--from", dir}
	for want, args := range map[string][]string{
		"--to is required":                  {"run", absent},
		"takes only flags":                  {"list", dir},
		"holds no backup":                   {"list", "--from", dir},
		"the bucket holds no":               {"verify", "--from", store.url},
		"file exists":                       {"keygen", "--output", existing},
		"must be a directory":               slices.Concat(run, []string{"gs://bucket"}),
		"not a directory":                   slices.Concat(run, []string{existing}),
		"must not contain credentials":      slices.Concat(run, []string{strings.Replace(store.url, "s3://", "s3://user:precious@", 1)}),
		`unknown parameter "regoin"`:        slices.Concat(run, []string{store.url + "&regoin=x"}),
		"bucket does not exist":             slices.Concat(run, []string{strings.Replace(store.url, "backups", "missing", 1)}),
		"ignores If-None-Match":             slices.Concat(run, []string{store.url}),
		"must be positive":                  slices.Concat(run, []string{dir, "--flush-interval=0"}),
		"must not be negative":              slices.Concat(run, []string{dir, "--retention=-1h"}),
		"--temp-dir":                        slices.Concat(run, []string{dir, "--temp-dir", existing}),
		"not an age identity file":          slices.Concat(run, []string{dir, "--encryption-key-file", existing}),
		"already exists":                    slices.Concat(restore, []string{"--output", existing}),
		"pass either --output, or --prefix": slices.Concat(restore, []string{"--prefix=", absent}),
		"--endpoints is required":           slices.Concat(restore, []string{"--prefix=/a"}),
		"cannot use the cluster":            slices.Concat(restore, []string{"--prefix=/a", absent}),
		"must be at least 1":                slices.Concat(restore, []string{"--output", existing, "--revision=0"}),
		"exclude each other":                slices.Concat(restore, []string{"--output", existing, "--revision=1", atTime(time.Now())}),
		"RFC 3339":                          slices.Concat(restore, []string{"--output", existing, "--time=yesterday"}),
	} {
		line := fails(t, args...)
		require.Contains(t, line, want)
		require.NotContains(t, line, "precious")
	}
	require.Equal(t, "precious", string(ok(os.ReadFile(existing))(t)))
}
