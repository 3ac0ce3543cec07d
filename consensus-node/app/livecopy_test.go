package app

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// liveCopies returns copies of a running member's directory. The nth has 20*n writes of the key "k" in its database,
// and 20 more in its log. Each 20 writes begin a new segment of the log.
func liveCopies(t *testing.T, flags ...string) (copies []*Config) {
	t.Helper()
	cfg := testConfig(t, t.TempDir(), append(flags, "--backend-batch-interval=1h")...)
	node := runNode(t, cfg)
	c := newCaller(t, node.direct)
	for range 3 {
		require.NoError(t, node.disk.Store.Flush(t.Context()))
		for range 20 {
			require.Zero(t, c.put("k", 60<<10).GetCode())
		}
		synctest.Wait() // for the next segment's file
		copied := testConfig(t, t.TempDir())
		require.NoError(t, os.CopyFS(copied.DataDir, os.DirFS(cfg.DataDir)))
		copies = append(copies, copied)
	}
	node.stop()
	return copies
}

// readKey returns the number of writes of the key "k", and the revision.
func readKey(t *testing.T, node *running) (version, revision int64) {
	t.Helper()
	answer := newCaller(t, node.direct).one(consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("k")})
	got := read[pb.RangeResponse](t, answer)
	require.Len(t, got.GetKvs(), 1)
	return got.GetKvs()[0].GetVersion(), got.GetHeader().GetRevision()
}

// copyFile replaces a file of one copy with that of another.
func copyFile(t *testing.T, to, from *Config, name string) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(from.DataDir, name))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(to.DataDir, name), data, 0o600))
}

const (
	databaseFile  = "member/snap/db"
	secondSegment = "member/log/0000000000000002.log"
)

// A tool such as rsync reads the files at different times.
func TestACopyOfARunningMemberStartsWhenForced(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		mix    func(t *testing.T, copies []*Config) *Config
		writes int64
	}{
		"the database is ahead of the log": {writes: 40, mix: func(t *testing.T, copies []*Config) *Config {
			copyFile(t, copies[0], copies[2], databaseFile)
			return copies[0]
		}},
		"the log is torn before the database ends": {writes: 60, mix: func(t *testing.T, copies []*Config) *Config {
			copyFile(t, copies[2], copies[0], secondSegment)
			return copies[2]
		}},
		"the log is torn after the database ends": {writes: 20, mix: func(t *testing.T, copies []*Config) *Config {
			copyFile(t, copies[2], copies[0], secondSegment)
			copyFile(t, copies[2], copies[0], databaseFile)
			return copies[2]
		}},
		"the log was truncated after the database": {writes: 60, mix: func(t *testing.T, copies []*Config) *Config {
			meta, err := store.ReadMeta(copies[2].dir().DatabasePath())
			require.NoError(t, err)
			log, _, err := wal.Open(vfs.OS{}, copies[2].dir().LogDir(), wal.Options{SegmentBytes: 1 << 20})
			require.NoError(t, err)
			require.NoError(t, log.RecordSnapshot(wal.SnapshotRecord{Index: meta.Index, Term: meta.Term}))
			require.NoError(t, log.Close())
			copyFile(t, copies[2], copies[0], databaseFile)
			return copies[2]
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				cfg := test.mix(t, liveCopies(t))
				_, err := Open(cfg, discarding())
				require.ErrorContains(t, err, "--force-new-cluster")
				var revisions []int64
				for _, cfg.ForceNewCluster = range []bool{true, true, false} {
					node := runNode(t, cfg)
					writes, revision := readKey(t, node)
					require.Equal(t, test.writes, writes)
					revisions = append(revisions, revision)
					node.stop()
				}
				require.Greater(t, revisions[0], int64(61), "the original has used these revisions")
				require.Equal(t, revisions[0], revisions[2], "a flag that is left set raises no revision")
			})
		})
	}
}

func TestAFlagThatWasLeftSetDoesNotAcceptADamagedLog(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		copies := liveCopies(t, "--force-new-cluster")
		cfg := copies[2]
		copyFile(t, cfg, copies[0], secondSegment)
		cfg.ForceNewCluster = true
		_, err := Open(cfg, discarding())
		require.ErrorContains(t, err, "remove "+cfg.dir().ForcedPath())
		require.NoError(t, os.Remove(cfg.dir().ForcedPath()))
		writes, _ := readKey(t, runNode(t, cfg))
		require.EqualValues(t, 60, writes)
	})
}

func TestTheDatabaseOfAKilledMemberIsRestoredWithItsLog(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		run := func(args ...string) error {
			return Main(t.Context(), config.Source{Args: args}, io.Discard, io.Discard)
		}
		restore := func(file string, flags ...string) (writes int64, _ error) {
			dir := t.TempDir()
			if err := run(append([]string{
				"snapshot", "restore", file, "--name=n1", "--initial-cluster=n1=http://localhost:2380", "--data-dir", dir,
			}, flags...)...); err != nil {
				return 0, err
			}
			writes, _ = readKey(t, runNode(t, testConfig(t, dir)))
			return writes, nil
		}
		requireWrites := func(want int64, file string, flags ...string) {
			t.Helper()
			writes, err := restore(file, flags...)
			require.NoError(t, err)
			require.Equal(t, want, writes)
		}
		const unhashed = "--skip-hash-check"
		copies := liveCopies(t)
		killed := copies[2].dir()
		before, err := os.ReadFile(killed.DatabasePath())
		require.NoError(t, err)
		requireWrites(60, killed.DatabasePath(), unhashed)

		exported := filepath.Join(t.TempDir(), "exported.db")
		require.NoError(t, run("snapshot", "export", killed.DatabasePath(), unhashed, "--output", exported))
		requireWrites(60, exported)

		copyFile(t, copies[2], copies[0], secondSegment)
		requireWrites(60, killed.DatabasePath(), unhashed)

		walDir := filepath.Join(t.TempDir(), "wal")
		require.NoError(t, os.Rename(killed.LogDir(), walDir))
		_, err = restore(killed.DatabasePath(), unhashed)
		require.ErrorContains(t, err, "--from-wal-dir")
		_, err = restore(killed.DatabasePath(), unhashed, "--from-wal-dir", t.TempDir())
		require.ErrorContains(t, err, "holds no raft log")
		stranger := testConfig(t, t.TempDir(), "--initial-cluster-token=other")
		runNode(t, stranger).stop()
		_, err = restore(killed.DatabasePath(), unhashed, "--from-wal-dir", stranger.dir().LogDir())
		require.ErrorContains(t, err, "belongs to member")
		requireWrites(60, killed.DatabasePath(), unhashed, "--from-wal-dir", walDir)

		after, err := os.ReadFile(killed.DatabasePath())
		require.NoError(t, err)
		require.Equal(t, before, after)
		alone := filepath.Join(t.TempDir(), "db")
		require.NoError(t, os.Rename(killed.DatabasePath(), alone))
		requireWrites(40, alone, unhashed)
	})
}
