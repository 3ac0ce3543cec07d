package wal_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs/faultfs"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// countedLog is a new log that counts its writes and syncs.
type countedLog struct {
	*wal.Log

	fs            *faultfs.FS
	writes, syncs int
}

func newCountedLog(t *testing.T, seed uint64) *countedLog {
	t.Helper()
	l := &countedLog{fs: faultfs.New(seed)}
	var err error
	l.Log, err = wal.Create(l.fs, dir, wal.Metadata{}, wal.Options{
		SegmentBytes: 64 << 10,
		ObserveWrite: func(int, time.Duration) { l.writes++ },
		ObserveSync:  func(time.Duration) { l.syncs++ },
	})
	require.NoError(t, err)
	return l
}

// requireDamageFound flips a bit of the text in the log's file, and expects Open to refuse the log.
func (l *countedLog) requireDamageFound(t *testing.T, text string) {
	t.Helper()
	at := bytes.Index(l.fs.Content(segmentPath(1)), []byte(text))
	require.Positive(t, at)
	require.NoError(t, l.fs.Flip(segmentPath(1), int64(at), 0))
	_, _, err := wal.Open(l.fs, dir, wal.Options{})
	var damage *wal.DamageError
	require.ErrorAs(t, err, &damage)
}

func TestConfirmProtectsTheLastEntryWithoutASync(t *testing.T) {
	for name, commit := range map[string]*raftpb.HardState{
		"an empty group has the claim":   nil,
		"the commit index has the claim": hardState(1, 1, 1),
	} {
		t.Run(name, func(t *testing.T) {
			l := newCountedLog(t, 1)
			require.NoError(t, l.Append([]*raftpb.Entry{entry(1, 1, "last")}, nil, true))
			require.NoError(t, l.Append(nil, commit, false))
			require.NoError(t, l.Confirm())
			require.NoError(t, l.Confirm())
			require.Equal(t, 1, l.syncs)
			require.Equal(t, 2, l.writes)
			l.fs.Kill()
			l.requireDamageFound(t, "last")
		})
	}
}

func TestCloseMakesEveryClaimDurable(t *testing.T) {
	for _, sync := range []bool{true, false} {
		l := newCountedLog(t, testutil.Seed(t))
		require.NoError(t, l.Append([]*raftpb.Entry{entry(1, 1, "last")}, nil, sync))
		require.NoError(t, l.Confirm())
		require.NoError(t, l.Close())
		closed := l.fs.Content(segmentPath(1))
		l.fs.Restart()
		require.Equal(t, closed, l.fs.Content(segmentPath(1)))
		l.requireDamageFound(t, "last")
	}
}

// A power cut keeps any parts of the unsynced groups. None of them may make the others look like corruption.
func TestPowerCutAfterConfirmIsNoDamage(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+100; seed++ {
		l := newCountedLog(t, seed)
		data := string(bytes.Repeat([]byte("d"), int(seed%2000)))
		require.NoError(t, l.Append([]*raftpb.Entry{entry(1, 1, data)}, nil, true))
		require.NoError(t, l.Confirm())
		require.NoError(t, l.Append([]*raftpb.Entry{entry(2, 1, data)}, nil, false))
		require.NoError(t, l.Confirm())
		l.fs.Restart()
		_, state, err := wal.Open(l.fs, dir, wal.Options{})
		require.NoError(t, err, "seed %d", seed)
		require.NotEmpty(t, state.Entries, "seed %d", seed)
	}
}
