package upgrade

// These tests open the formats that the archives of TestStoredData lack or do not check. testdata/README.md
// describes each archive.

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// eachStored runs the test in parallel for some directories of an archive.
func eachStored(t *testing.T, dirs []string, test func(t *testing.T, dir string)) {
	t.Helper()
	for _, dir := range dirs {
		t.Run(dir, func(t *testing.T) {
			t.Parallel()
			test(t, dir)
		})
	}
}

// requireStored checks that the member serves what the release served from a directory of an archive.
func requireStored(t *testing.T, c *framework.Cluster, name, dir string) {
	t.Helper()
	want := recorded(t, name, dir)
	require.Equal(t, want.Killed, read(t, c, want.Compacted))
}

func TestStoredFeatureLevel1(t *testing.T) {
	t.Parallel()
	const archive = "a59a066"
	eachStored(t, []string{"whole-log", "cut-log", "restored"}, func(t *testing.T, dir string) {
		c := openStored(t, archive, dir)
		requireStored(t, c, archive, dir)
		harness.AwaitMetrics(t, c, "s1", "holdfast_feature_level 1")
	})
	snapshot := filepath.Join(unpack(t, archive, "snapshot"), "snapshot.db")
	c := framework.Standalone(t, framework.Options{Before: restoreWith(framework.Program(t, "holdfast"), snapshot)})
	requireStored(t, c, archive, "snapshot")
}

func TestStoredImportAndIndexFile(t *testing.T) {
	t.Parallel()
	const archive = "8cfe286f-import"
	eachStored(t, []string{"following", "finished"}, func(t *testing.T, dir string) {
		c := openStored(t, archive, dir)
		requireStored(t, c, archive, dir)
		harness.AwaitMetrics(t, c, "s1", "holdfast_feature_level 3")
		_, err := c.Client(t).Put(bounded(t), "own", "value")
		if dir == "following" {
			require.ErrorContains(t, err, "migrat")
		} else {
			require.NoError(t, err)
		}
	})

	// The index file is a cache for one modification time of the database, so the member ignores it in a copy.
	c := openStored(t, archive, "indexed")
	large, err := c.Client(t).Get(bounded(t), "large", clientv3.WithPrefix(), clientv3.WithCountOnly())
	require.NoError(t, err)
	require.EqualValues(t, 66, large.Count)
}

func TestStoredAutomaticMember(t *testing.T) {
	t.Parallel()
	const archive = "159de185-members"
	data := unpack(t, archive, "automatic")
	require.FileExists(t, filepath.Join(data, "s1", "member", "ticket"))
	c := framework.Standalone(t, framework.Options{Data: data, Args: []string{"--auto-membership"}})
	requireStored(t, c, archive, "automatic")
}

// A release before 0.4 leaves the stored checksum as it is while it changes the database.
func TestStoredStaleChecksumIsNoDamage(t *testing.T) {
	t.Parallel()
	const archive = "159de185-members"
	dirs := []string{"appended", "compacted", "defragmented", "compacted-defragmented"}
	eachStored(t, dirs, func(t *testing.T, dir string) {
		c := openStored(t, archive, dir)
		requireStored(t, c, archive, dir)
		save(t, c) // verifies the checksum
	})
}

func TestStoredChecksumFindsDamage(t *testing.T) {
	t.Parallel()
	for archive, dir := range map[string]string{"d3c38e6b": "s1", "159de185-members": "appended/s1"} {
		t.Run(archive, func(t *testing.T) {
			t.Parallel()
			data := unpack(t, archive, dir)
			database := filepath.Join(data, "member", "snap", "db")
			content, err := os.ReadFile(database)
			require.NoError(t, err)
			damaged := bytes.ReplaceAll(content, []byte("key24"), []byte("key99"))
			require.NoError(t, os.WriteFile(database, damaged, 0o600))
			c, _ := stopped(t)
			code, output := c.Exits(t, "s1", "--data-dir", data)
			require.Equal(t, 2, code, output)
			require.Contains(t, output, "changed on disk")
		})
	}
}

// 0.5 is the first release that records when a revision was written.
func TestStoredTimes(t *testing.T) {
	t.Parallel()
	lastWrite := func(archive string) *historyv1.Time {
		c := openStored(t, archive, ".")
		etcdctl(t, c, "auth disable "+rootFlag)
		history := historyv1.NewHistoryClient(c.Conn(t, c.Endpoints()[0]))
		page, err := history.ListChanges(bounded(t), &historyv1.ListChangesRequest{Key: []byte("last")})
		require.NoError(t, err)
		require.Len(t, page.GetChanges(), 1)
		return page.GetChanges()[0].GetTime()
	}
	without := lastWrite("d3c38e6b")
	require.True(t, without.GetUncertain())
	require.Zero(t, without.GetUnixMs())

	backedUp := time.Unix(0, 1798912143195765325) // from the name of the snapshot in the archive's backup
	with := lastWrite("4f5e04ee")
	require.False(t, with.GetUncertain())
	require.WithinDuration(t, backedUp, time.UnixMilli(with.GetUnixMs()), time.Minute)
}

// The undos of 0.5 have no labels, and are known by their full batches.
func TestStoredUndoWithoutLabel(t *testing.T) {
	t.Parallel()
	eachStored(t, []string{"upgraded", "256-keys", "300-keys"}, func(t *testing.T, dir string) {
		c := openStored(t, "4f5e04ee-undo", dir)
		output, err := run(t, framework.Program(t, "holdfast"), "undo", "last", "--yes", "--endpoints", c.Endpoints()[0])
		require.Error(t, err, output)
		require.Contains(t, output, "looks like an undo")
	})
}

func TestStoredUndoLabel(t *testing.T) {
	t.Parallel()
	eachStored(t, []string{"undo-stopped", "undo-killed"}, func(t *testing.T, dir string) {
		const mistake = 2
		requireUndone(t, openStored(t, "ab96be0f-level5", dir), mistake)
	})
}

func TestStoredStandby(t *testing.T) {
	t.Parallel()
	const archive = "ab96be0f-level5"
	eachStored(t, []string{"standby-stopped", "standby-killed"}, func(t *testing.T, dir string) {
		primary, standby := openStored(t, archive, dir+"/primary"), openStored(t, archive, dir)
		requireStored(t, standby, archive, dir)
		harness.AwaitMetrics(t, standby, "s1", "holdfast_feature_level 5")
		continueAndPromote(t, primary, standby)
	})
}

func TestStoredConversionInPlace(t *testing.T) {
	t.Parallel()
	const archive = "99730ecd-inplace"
	eachStored(t, []string{"converted", "killed"}, func(t *testing.T, dir string) {
		data := unpack(t, archive, dir)
		// The conversion has nothing left to do.
		must(t, framework.Program(t, "holdfast"), "migrate", "data-dir", "--from", filepath.Join(data, "s1"), "--in-place")
		requireStored(t, framework.Standalone(t, framework.Options{Data: data}), archive, dir)
	})
}

// startTimeline runs the current backup until it has stored a snapshot.
func startTimeline(t *testing.T, c *framework.Cluster, bucket string) {
	t.Helper()
	backup := launch.Start(t, exec.Command(framework.Program(t, "holdfast"), "backup", "run", "--to", bucket,
		"--endpoints", c.Endpoints()[0], "--flush-interval=50ms", "--takeover-timeout=300ms"), time.Minute)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		require.Contains(collect, backup.Output(), "stored a snapshot")
	}, time.Minute, 20*time.Millisecond)
	require.NoError(t, backup.Signal(os.Interrupt))
	require.Zero(t, backup.ExitCode(t))
}

// A backup continues after --force-new-cluster only if the cluster shows its origin.
func TestStoredAncestors(t *testing.T) {
	t.Parallel()
	// After a compaction, only the ancestor rows show the origin.
	compact := func(t *testing.T, c *framework.Cluster) {
		put, err := c.Client(t).Put(bounded(t), "key", "value")
		require.NoError(t, err)
		_, err = c.Client(t).Compact(bounded(t), put.Header.Revision, clientv3.WithCompactPhysical())
		require.NoError(t, err)
	}
	continues := func(t *testing.T, c *framework.Cluster, bucket string) {
		startTimeline(t, c, bucket)
		require.Contains(t, must(t, framework.Program(t, "holdfast"), "backup", "list", "--from", bucket), "new-history")
	}
	t.Run("generation 0", func(t *testing.T) {
		c, bucket := openStored(t, "a59a066", "whole-log"), t.TempDir()
		startTimeline(t, c, bucket)
		forceNewCluster(t, c, framework.Program)
		compact(t, c)
		continues(t, c, bucket)
	})
	t.Run("without ancestor rows", func(t *testing.T) {
		c := openStored(t, "99730ecd-forced", ".")
		requireStored(t, c, "99730ecd-forced", ".")
		continues(t, c, filepath.Join(c.Data, "backup"))
	})
	t.Run("with ancestor rows", func(t *testing.T) {
		c := openStored(t, "bde1a334-forced", ".")
		requireStored(t, c, "bde1a334-forced", ".")
		compact(t, c)
		continues(t, c, filepath.Join(c.Data, "backup"))
	})
}

// The leader has not committed its last entry. A follower has acknowledged the write, so its ticket must keep it.
func TestStoredTicket(t *testing.T) {
	t.Parallel()
	got, err := openStored(t, "6f842678", "early", "--force-new-cluster").Client(t).Get(bounded(t), "early")
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
	require.Equal(t, recorded(t, "6f842678", ".").Early, string(got.Kvs[0].Value))
}

func TestStoredRestoreWithItsOwnLogDirectory(t *testing.T) {
	t.Parallel()
	data, want := unpack(t, "6f842678", "restored"), recorded(t, "6f842678", ".")
	require.FileExists(t, filepath.Join(data, "s1", "member", "restored-log"))
	c := framework.Standalone(t, framework.Options{Data: data, Args: []string{"--wal-dir", filepath.Join(data, "log")}})
	require.Equal(t, want.Saved, read(t, c, want.Compacted))
}
