package wal_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs/faultfs"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestCompression(t *testing.T) {
	fsys, written := faultfs.New(1), 0
	opts := wal.Options{SegmentBytes: 4 << 20, ObserveWrite: func(bytes int, _ time.Duration) { written += bytes }}
	log, err := wal.Create(fsys, dir, wal.Metadata{}, opts)
	require.NoError(t, err)
	var want []string
	add := func(size int) {
		want = append(want, strings.Repeat("value", size/5))
		require.NoError(t, log.Append([]*raftpb.Entry{entry(uint64(len(want)), 1, want[len(want)-1])}, hardState(1, 1, 0), true))
	}
	add(1000)
	for range 2 { // each process starts a frame
		log.Compress()
		add(1000)
		add(1500_000) // spliced
		add(10)
		require.NoError(t, log.Close())
		log, _, err = wal.Open(fsys, dir, opts)
		require.NoError(t, err)
	}
	require.Less(t, written, 10_000)
	log.Compress()
	add(1500_000)
	require.NoError(t, log.Close())

	_, state, err := wal.Open(fsys, dir, opts)
	require.NoError(t, err)
	require.Len(t, state.Entries, len(want))
	for i, e := range state.Entries {
		require.True(t, want[i] == string(e.GetData()), "entry %d", i+1) //nolint:testifylint // too long to print
	}
	// The second segment starts with the first compressed record, and is full by its uncompressed size.
	for seq, version := range map[uint64]uint32{1: 1, 2: 2, 3: 2} {
		require.Equal(t, version, binary.LittleEndian.Uint32(fsys.Content(segmentPath(seq))[8:]), "segment %d", seq)
	}
}

// A segment is full by the uncompressed size of its records, so the next one is needed long before its file is half full.
func TestACompressedSegmentWantsItsSuccessorHalfway(t *testing.T) {
	const segmentBytes, entryBytes = 1 << 20, 100_000
	log, err := wal.Create(faultfs.New(1), dir, wal.Metadata{}, wal.Options{SegmentBytes: segmentBytes})
	require.NoError(t, err)
	log.Compress()
	for index := range uint64(segmentBytes/2/entryBytes + 1) {
		require.Empty(t, log.Wanted())
		require.NoError(t, log.Append([]*raftpb.Entry{entry(index+1, 1, strings.Repeat("v", entryBytes))}, hardState(1, 1, 0), true))
	}
	require.Len(t, log.Wanted(), 1)
	require.NoError(t, log.Close())
}

// requireValuesSurvive appends each value to a compressed log, and reads them after a restart.
func requireValuesSurvive(t *testing.T, values [][]byte) {
	fsys, opts := faultfs.New(1), wal.Options{SegmentBytes: 1 << 20}
	log, err := wal.Create(fsys, dir, wal.Metadata{}, opts)
	require.NoError(t, err)
	log.Compress()
	for i, value := range values {
		require.NoError(t, log.Append([]*raftpb.Entry{entry(uint64(i+1), 1, string(value))}, hardState(1, 1, 0), false))
	}
	require.NoError(t, log.Close())
	log, state, err := wal.Open(fsys, dir, opts)
	require.NoError(t, err)
	require.Len(t, state.Entries, len(values))
	for i, e := range state.Entries {
		require.True(t, bytes.Equal(values[i], e.GetData()), "entry %d", i+1)
	}
	require.NoError(t, log.Close())
}

func TestRandomRecordsAreLogged(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 10 {
		var values [][]byte
		for range 20 {
			values = append(values, testutil.RandomRecordValues(rng)...)
		}
		requireValuesSurvive(t, values)
	}
}

func FuzzLoggedRecords(f *testing.F) { testutil.FuzzRecordValues(f, requireValuesSurvive) }
