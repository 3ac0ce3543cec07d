package wal_test

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs/faultfs"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestSalvageContinuesTheDatabase(t *testing.T) {
	fsys := faultfs.New(1)
	log, err := wal.Create(fsys, dir, wal.Metadata{}, wal.Options{})
	require.NoError(t, err)
	require.NoError(t, log.Append([]*raftpb.Entry{entry(1, 1, ""), entry(2, 1, ""), entry(3, 1, "")}, nil, true))
	require.NoError(t, log.Append([]*raftpb.Entry{entry(3, 3, ""), entry(4, 3, "")}, hardState(3, 1, 3), true))
	require.NoError(t, log.RecordSnapshot(wal.SnapshotRecord{Index: 3, Term: 3}))
	require.NoError(t, log.Close())
	for name, test := range map[string]struct {
		index, term uint64
		terms       []uint64
		commit      uint64
		incomplete  bool
	}{
		"before the snapshot record": {index: 1, term: 1, terms: []uint64{1, 3, 3}, commit: 3},
		"at the end":                 {index: 4, term: 3, commit: 4},
		"beyond the end":             {index: 9, term: 4, commit: 9},
		"with another entry":         {index: 3, term: 2, commit: 3, incomplete: true},
	} {
		got, err := wal.Salvage(fsys, dir, wal.SnapshotRecord{Index: test.index, Term: test.term})
		require.NoError(t, err, name)
		var terms []uint64
		for _, e := range got.Entries {
			terms = append(terms, e.GetTerm())
		}
		require.Equal(t, test.terms, terms, name)
		require.Equal(t, test.commit, got.HardState.GetCommit(), name)
		require.Equal(t, max(3, test.term), got.HardState.GetTerm(), name)
		require.Equal(t, test.incomplete, got.Incomplete, name)
	}
}

// A bit flips anywhere in the log, and the power fails at each step of Rebuild.
func TestRebuildKeepsWhatWasSalvaged(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 4))
	for range 50 {
		fsys, _ := closedLog(t, rng)
		index := 10 + rng.Uint64N(14)
		database := wal.SnapshotRecord{Index: index, Term: 1 + index/8}
		whole, err := wal.Salvage(fsys, dir, database)
		require.NoError(t, err)
		require.Len(t, whole.Entries, int(25-index))

		names, err := fsys.List(dir)
		require.NoError(t, err)
		if name := names[rng.IntN(len(names))]; strings.HasSuffix(name, ".log") {
			require.NoError(t, fsys.Flip(filepath.Join(dir, name), rng.Int64N(1024), 0))
		}
		want, err := wal.Salvage(fsys, dir, database)
		require.NoError(t, err)
		for i, e := range want.Entries {
			require.Equal(t, whole.Entries[i].GetIndex(), e.GetIndex())
		}

		for steps := 0; ; steps++ {
			cut := fsys.Fork(rng.Uint64())
			cut.CutAfter(steps)
			options := wal.Options{SegmentBytes: 1024}
			finished := wal.Rebuild(cut, dir, &want.State, options) == nil
			cut.Restart()
			if !finished {
				again, err := wal.Salvage(cut, dir, database)
				require.NoError(t, err)
				require.Len(t, again.Entries, len(want.Entries), "after %d steps", steps)
				require.NoError(t, wal.Rebuild(cut, dir, &again.State, options))
			}
			_, got, err := wal.Open(cut, dir, options)
			require.NoError(t, err)
			require.Equal(t, index, got.Snapshot.Index)
			require.Len(t, got.Entries, len(want.Entries))
			if finished {
				require.Equal(t, stateString(&want.State), stateString(got))
				break
			}
		}
	}
}
