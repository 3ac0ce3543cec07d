package etcddir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal/etcdwaltest"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// etcdDatabase returns a data directory whose database is at index and has the members 1 to n.
func etcdDatabase(t *testing.T, index, n uint64) (dir string) {
	t.Helper()
	dir = t.TempDir()
	require.NoError(t, os.MkdirAll(snapDirOf(dir), 0o700))
	db, err := bbolt.Open(filepath.Join(snapDirOf(dir), "db"), 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, errors.Join(db.Update(func(tx *bbolt.Tx) error {
		bucket := func(name string) *bbolt.Bucket {
			b, err := tx.CreateBucketIfNotExists([]byte(name))
			require.NoError(t, err)
			return b
		}
		bucket(schema.Key)
		for id := range n {
			urls := []string{fmt.Sprint("http://m:", id+1)}
			key, value := member.Row(member.Member{ID: id + 1, Name: "m", PeerURLs: urls})
			require.NoError(t, bucket(schema.Members).Put(key, value))
		}
		return bucket(schema.Meta).Put([]byte(apply.ConsistentIndexKey), binary.BigEndian.AppendUint64(nil, index))
	}), db.Close()))
	return dir
}

// restoredLog returns the WAL that etcdutl writes for the members 1 to n.
func restoredLog(t *testing.T, n uint64) *etcdwaltest.WAL {
	t.Helper()
	w := etcdwaltest.New(t)
	var voters []uint64
	for id := uint64(1); id <= n; id++ {
		w.Entry(id, 1, &raftpb.ConfChange{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: &id})
		voters = append(voters, id)
	}
	return w.State(1, n).Snapshot(n, 1, voters...)
}

// load returns the state in a converted directory and the content of its log.
func load(t *testing.T, dir, logDir string) (*apply.View, *wal.State) {
	t.Helper()
	s, err := store.Open(filepath.Join(snapDirOf(dir), "db"), store.Options{})
	require.NoError(t, err)
	machine, err := node.RestoreMachine(node.Database(s))
	require.NoError(t, errors.Join(err, s.Close(t.Context())))
	log, state, err := wal.Open(vfs.OS{}, logDir, wal.Options{})
	require.NoError(t, err)
	require.NoError(t, log.Close())
	require.Equal(t, machine.Index(), state.Snapshot.Index)
	return machine.View(), state
}
