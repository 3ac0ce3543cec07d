package app

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// openError returns the error of opening a node that must not open.
func openError(t *testing.T, dir string, args ...string) error {
	t.Helper()
	_, err := Open(testConfig(t, dir, args...), Dependencies{Logger: slog.New(slog.DiscardHandler)})
	require.Error(t, err)
	return err
}

// requireKey starts a node, requires that it has the key "k", and stops it.
func requireKey(t *testing.T, dir string, args ...string) {
	t.Helper()
	n := runNode(t, testConfig(t, dir, args...))
	defer n.stop()
	got := newCaller(t, n.direct).one(consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("k")})
	require.EqualValues(t, 1, read[pb.RangeResponse](t, got).GetCount())
}

func TestWALDir(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir, walDir := t.TempDir(), filepath.Join(t.TempDir(), "wal")
		flag, inside := "--wal-dir="+walDir, filepath.Join(dir, "member", "log")
		n := runNode(t, testConfig(t, dir, flag))
		require.Zero(t, newCaller(t, n.direct).put("k", 1).GetCode())
		require.ErrorContains(t, openError(t, t.TempDir(), flag), "--wal-dir "+walDir+" is in use")
		n.stop()
		require.NoDirExists(t, inside)

		var dump strings.Builder
		require.NoError(t, Main(t.Context(), config.Source{Args: []string{"log", "dump", flag}}, &dump, io.Discard))
		require.Contains(t, dump.String(), `"put"`)

		require.ErrorContains(t, openError(t, dir), "set --wal-dir to where it is")
		require.ErrorContains(t, openError(t, dir, "--wal-dir="+t.TempDir()), "holds a database but no raft log")
		requireKey(t, dir, flag)

		require.NoError(t, os.Rename(walDir, inside))
		require.ErrorContains(t, openError(t, dir, flag), "this member's raft log is in "+inside)
		requireKey(t, dir)
		requireKey(t, dir, "--wal-dir="+inside)

		database := filepath.Join(dir, "member", "snap", "db")
		for _, place := range []string{"wal", "data/member/wal"} {
			root := t.TempDir()
			data, log := filepath.Join(root, "data"), "--wal-dir="+filepath.Join(root, place)
			require.NoError(t, Main(t.Context(), config.Source{Args: []string{
				"snapshot", "restore", database, "--skip-hash-check", "--name=n1",
				"--initial-cluster=n1=http://localhost:2380", "--data-dir=" + data, log,
			}}, io.Discard, io.Discard))
			require.NoDirExists(t, filepath.Join(data, "member", "log"))
			requireKey(t, data, log)
		}
	})
}

func TestDefragmentAtStart(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		n := runNode(t, testConfig(t, dir))
		c := newCaller(t, n.direct)
		for range 5 {
			require.Zero(t, c.put("k", 1<<20).GetCode())
		}
		require.NoError(t, n.disk.Store.Flush(t.Context()))
		revision := read[pb.PutResponse](t, c.put("k", 1)).GetHeader().GetRevision()
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{
			Revision: revision, Physical: true,
		}))
		n.stop()

		sizeAfter := func(threshold string) int64 {
			n := runNode(t, testConfig(t, dir, "--bootstrap-defrag-threshold-megabytes="+threshold))
			defer n.stop()
			return n.disk.Store.Size()
		}
		require.Greater(t, sizeAfter("100"), int64(5<<20))
		require.Less(t, sizeAfter("2"), int64(1<<20))
		requireKey(t, dir)
	})
}

func TestStorageFlags(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		cfg := testConfig(t, dir, "--unsafe-no-fsync", "--memory-mlock", "--backend-batch-interval=1h",
			"--backend-batch-limit=20")
		require.IsType(t, vfs.NoSync{}, cfg.dir().LogFS)
		cfg.logSegmentBytes = 0 // the default, which testConfig replaces
		require.EqualValues(t, 8<<20, cfg.dir().SegmentBytes)
		var commits atomic.Int64
		cfg.tuneStore = func(o *store.Options) {
			require.True(t, o.NoSync)
			require.True(t, o.Mlock)
			o.MapBytes = 2 << 20 // keeps the file within the usual limit on locked memory
			require.Equal(t, time.Hour, o.CommitInterval)
			o.ObserveCommit = func(store.CommitTimes) { commits.Add(1) }
		}
		n := runNode(t, cfg)
		c, before := newCaller(t, n.direct), commits.Load()
		for range 20 {
			require.Zero(t, c.put("k", 1).GetCode())
		}
		require.Eventually(t, func() bool { return commits.Load() > before }, 10*time.Second, 5*time.Millisecond)
		n.stop()
		requireKey(t, dir)
	})
}

func TestMaxLearners(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		for _, limit := range []int{0, 1, 3} {
			dir := t.TempDir()
			n := runNode(t, testConfig(t, dir, fmt.Sprint("--max-learners=", limit)))
			c := newCaller(t, n.direct)
			add := func(i int) *consensusv1.Answer {
				url := fmt.Sprintf("unix://%s/learner%d", dir, i)
				return c.one(consensusv1.Method_METHOD_MEMBER_ADD, &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
			}
			for i := range limit {
				read[pb.MemberAddResponse](t, add(i))
				require.EqualValues(t, min(i+1, 2), n.levels.InUse(), "only a second learner needs the newer release")
			}
			require.Contains(t, add(limit).GetMessage(), "too many learner members")
			if limit > 0 {
				taken := &pb.MemberAddRequest{
					PeerURLs: []string{"unix://" + dir + "/learner0", "unix://" + dir + "/other"}, IsLearner: true,
				}
				require.Contains(t, c.one(consensusv1.Method_METHOD_MEMBER_ADD, taken).GetMessage(), "Peer URLs already exists",
					"etcd checks this first")
			}
			n.stop()

			// Replaying the log gives the same members whatever the flag is now.
			require.NoError(t, os.Remove(filepath.Join(dir, "member", "snap", "db")))
			n = runNode(t, testConfig(t, dir))
			require.EqualValues(t, limit, n.views.Members().Learners())
		}
	})
}
