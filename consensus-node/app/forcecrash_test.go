package app

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// What the only voter has in its log is committed, whether the log says so or not: the commit index is written later than the entry that
// was acknowledged.
func TestForceNewClusterOfTheOnlyVoterKeepsWhatWasAcknowledged(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, testConfig(t, t.TempDir()))
		c := newCaller(t, node.direct)
		for range 3 {
			read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("k")}))[0])
		}
		killed := testConfig(t, t.TempDir(), "--force-new-cluster")
		require.NoError(t, os.CopyFS(killed.dir().LogDir(), os.DirFS(node.cfg.dir().LogDir()))) // as a kill would leave it

		forced := runNode(t, killed)
		got := read[pb.RangeResponse](t, newCaller(t, forced.direct).one(consensusv1.Method_METHOD_RANGE,
			&pb.RangeRequest{Key: []byte("k")}))
		require.Len(t, got.GetKvs(), 1)
		require.EqualValues(t, 3, got.GetKvs()[0].GetVersion())
	})
}

// The member was killed while receiving a snapshot. Without the snapshot, forcing a new cluster
// fails and leaves the log unchanged. With it, terms continue from the snapshot record, which is
// written before the member's own term.
func TestForceNewClusterAfterAnInstallationThatWasCutShort(t *testing.T) {
	source := testConfig(t, t.TempDir())
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, source)
		read[pb.PutResponse](t, newCaller(t, node.direct).one(consensusv1.Method_METHOD_PUT,
			&pb.PutRequest{Key: []byte("k")}))
		require.NoError(t, node.disk.Store.Flush(t.Context()))
		node.stop() // a running node applies entries of its own
	})
	meta, err := store.ReadMeta(source.dir().DatabasePath())
	require.NoError(t, err)
	record := wal.SnapshotRecord{Index: meta.Index, Term: meta.Term, ConfState: meta.ConfState}
	database, err := os.ReadFile(source.dir().DatabasePath())
	require.NoError(t, err)

	for name, dbSnapshot := range map[string]bool{"without the snapshot": false, "with it": true} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				cfg := testConfig(t, t.TempDir())
				first, err := cfg.flags().Member()
				require.NoError(t, err)
				require.NoError(t, cfg.dir().Create(first))
				log, _, err := wal.Open(vfs.OS{}, cfg.dir().LogDir(), wal.Options{SegmentBytes: cfg.logSegmentBytes})
				require.NoError(t, err)
				require.NoError(t, log.RecordSnapshot(record))
				require.NoError(t, log.Close())
				require.NoError(t, os.MkdirAll(cfg.dir().SnapDir(), 0o700))
				if dbSnapshot {
					require.NoError(t, os.WriteFile(cfg.dir().DatabasePath(), database, 0o600))
				}
				cfg.ForceNewCluster = true
				if !dbSnapshot {
					_, err := Open(cfg, discarding())
					require.ErrorContains(t, err, "the database ends before the log begins")
					require.Equal(t, failure.ExitStorage, failure.ExitCode(err))
					log, state, err := wal.Open(vfs.OS{}, cfg.dir().LogDir(), wal.Options{SegmentBytes: cfg.logSegmentBytes})
					require.NoError(t, err)
					require.Empty(t, state.Entries)
					require.NoError(t, log.Close())
					return
				}
				forced := runNode(t, cfg)
				read[pb.PutResponse](t, newCaller(t, forced.direct).one(consensusv1.Method_METHOD_PUT,
					&pb.PutRequest{Key: []byte("k")}))
			})
		})
	}
}
