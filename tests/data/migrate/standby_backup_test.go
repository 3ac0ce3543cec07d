package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const takeover = time.Second

func backUpInto(t *testing.T, bucket string, site *side, flags ...string) *process {
	t.Helper()
	return startProgram(t, "holdfast", append([]string{
		"backup", "run", "--endpoints", site.Endpoints()[0], "--to", bucket,
		"--flush-interval=50ms", "--snapshot-interval=500ms", fmt.Sprint("--takeover-timeout=", takeover),
	}, flags...)...)
}

func requireRestores(t *testing.T, bucket string, revision int64, flags ...string) {
	t.Helper()
	restore := startProgram(t, "holdfast", append([]string{
		"backup", "restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db"),
	}, flags...)...)
	require.Contains(t, restore.succeeds(t), fmt.Sprint("Restored revision ", revision, " "))
}

// handOverBucket promotes a standby while both sites run a backup into one bucket.
func handOverBucket(t *testing.T, m *migration, force bool) {
	t.Helper()
	bucket := t.TempDir()
	m.source.put(t, "key", "old", 0)
	old := backUpInto(t, bucket, m.source)
	old.Await(t, "stored a snapshot")
	m.runStandby(t)
	if force {
		startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
	} else {
		m.standby(t, "promote", "--yes").succeeds(t)
	}
	revision := m.target.put(t, "key", "new", 0)
	m.target.compact(t, revision) // no value is left that both sites have had
	promoted := backUpInto(t, bucket, m.target)
	promoted.Await(t, "stored a snapshot")
	old.Await(t, "standing by")

	promoted.stop(t)
	time.Sleep(3 * takeover) // the time in which the old backup must not take over
	require.NotContains(t, old.Output(), "taking over")
	requireRestores(t, bucket, revision, "--timeline=2")
}

// objectsIn returns the paths of a bucket's snapshots and segments. There must be some of each.
func objectsIn(t *testing.T, bucket string) (paths []string) {
	t.Helper()
	for _, pattern := range []string{"snapshots/*.snap", "segments/*/*.seg"} {
		found, err := filepath.Glob(filepath.Join(bucket, pattern))
		require.NoError(t, err)
		require.NotEmpty(t, found, pattern)
		paths = append(paths, found...)
	}
	return paths
}

// takeBucketBack stops the primary's backup until that of its standby has taken the bucket, and starts it again.
// Just before that, it calls meanwhile with the paths of the objects that the primary's backup had written.
func takeBucketBack(t *testing.T, m *migration, meanwhile func(standbyRun *process, old []string), flags ...string) {
	t.Helper()
	bucket := t.TempDir()
	m.source.put(t, "shared", "", 0)
	first := backUpInto(t, bucket, m.source)
	first.Await(t, "stored a snapshot")
	standbyRun := m.runStandby(t)
	standby := backUpInto(t, bucket, m.target, flags...)
	old := objectsIn(t, bucket)
	first.stop(t)
	standby.Await(t, "stored a snapshot")
	meanwhile(standbyRun, old)

	primary := backUpInto(t, bucket, m.source)
	primary.Await(t, "stored a snapshot")
	standby.Await(t, "standing by")
	revision := m.source.put(t, "key", "last", 0)
	standby.stop(t)
	primary.stop(t)
	require.NotContains(t, primary.Output(), "standing by")
	startProgram(t, "holdfast", "backup", "verify", "--from", bucket, "--endpoints=").succeeds(t)
	requireRestores(t, bucket, revision)
}

func TestThePrimarysBackupGetsTheBucketBackFromAStandby(t *testing.T) {
	t.Parallel()
	sim.Run(t, "idle", func(t *testing.T) {
		takeBucketBack(t, between(member(t), member(t)), func(*process, []string) {})
	})
	sim.Run(t, "the standby is stale, and retention has deleted the primary's timeline", func(t *testing.T) {
		m := between(member(t), member(t))
		takeBucketBack(t, m, func(standbyRun *process, old []string) {
			standbyRun.stop(t)
			m.source.deletePrefix(t, "shared")
			m.source.put(t, "key", "1", 0)
			m.source.compact(t, m.source.put(t, "key", "2", 0))
			for _, path := range old {
				await(t, "retention to delete "+path, func() bool {
					_, err := os.Stat(path)
					return errors.Is(err, fs.ErrNotExist)
				})
			}
		}, "--retention=1s")
	})
	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		takeBucketBack(t, between(startEtcd(t, framework.Options{}), member(t)), func(*process, []string) {})
	})
}

// A timeline of the stale standby would hide the primary's last revisions, and retention would then delete them.
func TestTheBackupOfAStaleStandbyWaits(t *testing.T) {
	t.Parallel()
	// stale returns once the primary's backup has stopped at a revision that the standby lacks.
	stale := func(t *testing.T) (m *migration, standby *process, bucket string) {
		t.Helper()
		m, bucket = between(member(t), member(t)), t.TempDir()
		m.source.put(t, "key", "old", 0)
		primary := backUpInto(t, bucket, m.source)
		primary.Await(t, "stored a snapshot")
		m.runStandby(t).stop(t)
		standby = backUpInto(t, bucket, m.target, "--retention=1s")
		revision := m.source.put(t, "key", "new", 0)
		primary.stop(t)
		time.Sleep(5 * takeover) // the time in which it must not take over
		require.NotContains(t, standby.Output(), "taking over")
		require.Equal(t, 1, strings.Count(standby.Output(), "waiting until it has caught up or is promoted"))
		requireRestores(t, bucket, revision)
		return m, standby, bucket
	}
	sim.Run(t, "until it has caught up", func(t *testing.T) {
		m, standby, _ := stale(t)
		m.runStandby(t)
		standby.Await(t, "stored a snapshot")
	})
	sim.Run(t, "until it is promoted", func(t *testing.T) {
		m, standby, _ := stale(t)
		startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
		standby.Await(t, "stored a snapshot")
	})
	sim.Run(t, "while the primary's backup continues its timeline", func(t *testing.T) {
		m, standby, bucket := stale(t)
		primary := backUpInto(t, bucket, m.source)
		primary.Await(t, "continuing the backup")
		revision := m.source.put(t, "key", "last", 0)
		primary.stop(t)
		requireRestores(t, bucket, revision)
		require.NotContains(t, standby.Output(), "started a timeline")
	})
}

// The primary's backup keeps running, but loses the bucket while it cannot reach its cluster.
func TestAPassiveBackupOfThePrimaryGetsTheBucketBack(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := between(member(t), member(t)), t.TempDir()
		m.source.put(t, "key", "old", 0)
		primary := backUpInto(t, bucket, m.source)
		primary.Await(t, "stored a snapshot")
		m.runStandby(t)
		standby := backUpInto(t, bucket, m.target)
		m.source.Kill(t, "s1", syscall.SIGKILL)
		standby.Await(t, "stored a snapshot")
		m.source.Start(t, "s1")
		standby.Await(t, "standing by")
		await(t, "a new timeline", func() bool { return strings.Count(primary.Output(), "started a timeline") == 2 })
	})
}

// The old primary still runs and is not fenced. Another cluster has the same configuration.
func TestOnlyThePrimaryOfAnUnpromotedStandbyDisplacesItsBackup(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := between(member(t), member(t)), t.TempDir()
		m.source.put(t, "key", "old", 0)
		standbyRun := m.runStandby(t)
		standby := backUpInto(t, bucket, m.target)
		standby.Await(t, "stored a snapshot")
		requireWaits := func(site *side) {
			other := backUpInto(t, bucket, site)
			other.Await(t, "waiting until no instance writes")
			time.Sleep(3 * takeover) // the time in which it must not take over
			other.stop(t)
			require.NotContains(t, other.Output(), "started a timeline")
		}
		staging := member(t)
		staging.put(t, "key", "old", 0)
		requireWaits(staging)

		standbyRun.stop(t)
		startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
		m.source.put(t, "key", "split", 0)
		time.Sleep(takeover) // the standby's backup stores a segment
		requireWaits(m.source)
		require.NotContains(t, standby.Output(), "standing by")
	})
}

func TestTheBackupOfAFencedPrimaryGivesWay(t *testing.T) {
	t.Parallel()
	for _, force := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("force=", force), func(t *testing.T) {
			handOverBucket(t, between(member(t), member(t)), force)
		})
	}
	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		m := between(startEtcd(t, framework.Options{}), member(t))
		m.source.put(t, "shared", "", 0) // etcd has no generation by which to recognize its standby
		handOverBucket(t, m, false)
	})
}
