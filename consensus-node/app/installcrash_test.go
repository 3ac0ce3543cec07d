package app

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// From any kill point of the installation of a snapshot, state is the old one or the snapshot's, never a mixture; and where log and
// database do not belong together, the node says so and does not start.
func TestAnInstallationIsRecoveredFrom(t *testing.T) {
	source := testConfig(t, t.TempDir())
	fill := func(value string) (dbSnapshot []byte, record wal.SnapshotRecord) {
		testutil.Simulate(t, func(t *testing.T) {
			node := runNode(t, source)
			c := newCaller(t, node.direct)
			for i := range 20 {
				request := &pb.PutRequest{Key: []byte{'a' + byte(i)}, Value: []byte(value)}
				read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, request))[0])
			}
			require.NoError(t, node.disk.Store.Flush(t.Context()))
			opened, err := node.disk.Store.DBSnapshot(t.Context())
			require.NoError(t, err)
			var data bytes.Buffer
			_, err = opened.WriteTo(&data)
			require.NoError(t, err)
			record = wal.SnapshotRecord{Index: opened.Index, Term: opened.Term, ConfState: opened.ConfState}
			opened.Close()
			node.stop()
			dbSnapshot = data.Bytes()
		})
		return dbSnapshot, record
	}
	fill("old")
	early := t.TempDir()
	require.NoError(t, os.CopyFS(early, os.DirFS(source.DataDir)))
	dbSnapshot, record := fill("new")
	seen := history{}
	seen.read(t, vfs.OS{}, source.dir().LogDir())
	before := history{}
	before.read(t, vfs.OS{}, filepath.Join(early, "member", "log"))
	require.Greater(t, record.Index, uint64(len(before)))

	received := func(t *testing.T, cfg *Config) {
		t.Helper()
		require.NoError(t, os.WriteFile(raftnode.IncomingSnapshot(cfg.dir().SnapDir(), record.Index), dbSnapshot, 0o600))
	}
	marked := func(t *testing.T, cfg *Config) {
		t.Helper()
		log, _, err := wal.Open(vfs.OS{}, cfg.dir().LogDir(), wal.Options{SegmentBytes: cfg.logSegmentBytes})
		require.NoError(t, err)
		require.NoError(t, log.RecordSnapshot(record))
		require.NoError(t, log.Close())
	}
	renamed := func(t *testing.T, cfg *Config) {
		t.Helper()
		require.NoError(t, os.WriteFile(cfg.dir().DatabasePath(), dbSnapshot, 0o600))
	}
	partial := func(t *testing.T, cfg *Config) {
		t.Helper()
		name := filepath.Join(cfg.dir().SnapDir(), "incoming-1"+raftnode.PartialSuffix)
		require.NoError(t, os.WriteFile(name, dbSnapshot[:len(dbSnapshot)/2], 0o600))
	}
	for name, c := range map[string]struct {
		leave []func(t *testing.T, cfg *Config)
		// index is what the database says then; 0 where the start is refused with the text says.
		index uint64
		says  string
	}{
		"partly received":                    {[]func(*testing.T, *Config){partial}, uint64(len(before)), ""},
		"received":                           {[]func(*testing.T, *Config){received}, uint64(len(before)), ""},
		"marked":                             {[]func(*testing.T, *Config){received, marked}, record.Index, ""},
		"renamed":                            {[]func(*testing.T, *Config){marked, renamed}, record.Index, ""},
		"a lost snapshot":                    {[]func(*testing.T, *Config){marked}, 0, "the database ends before the log begins"},
		"a database beyond the log, no mark": {[]func(*testing.T, *Config){renamed}, 0, "the database is ahead of the log"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				cfg := testConfig(t, t.TempDir())
				require.NoError(t, os.CopyFS(cfg.DataDir, os.DirFS(early)))
				for _, step := range c.leave {
					step(t, cfg)
				}
				opened, err := Open(cfg, discarding())
				if c.says != "" {
					require.ErrorContains(t, err, c.says)
					require.ErrorContains(t, err, "remove this member and add it again")
					require.Equal(t, failure.ExitStorage, failure.ExitCode(err))
					return
				}
				require.NoError(t, err)
				text, index := nodeText(t, opened)
				require.Equal(t, c.index, index)
				require.Equal(t, replay(t, seen, index).text(t), text)
				require.NoError(t, opened.Close())
				node := runNode(t, cfg)
				read[pb.PutResponse](t, newCaller(t, node.direct).one(consensusv1.Method_METHOD_PUT,
					&pb.PutRequest{Key: []byte("k")}))
				names, err := filepath.Glob(filepath.Join(cfg.dir().SnapDir(), "incoming-*"))
				require.NoError(t, err)
				require.Empty(t, names)
			})
		})
	}
}
