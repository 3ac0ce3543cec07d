package etcdwal_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal/etcdwaltest"
)

// read returns the entries of a WAL as "index/term".
func read(dir string, w *etcdwaltest.WAL, from uint64) (entries []string, err error) {
	w.Write(dir)
	log, err := etcdwal.Read(dir)
	if err != nil {
		return nil, err
	}
	err = log.ForEach(from, func(e *raftpb.Entry) error {
		entries = append(entries, fmt.Sprintf("%d/%d", e.GetIndex(), e.GetTerm()))
		return nil
	})
	return entries, err
}

func TestEntries(t *testing.T) {
	three := func() *etcdwaltest.WAL { return etcdwaltest.New(t).Entry(1, 1, nil).Entry(2, 1, nil).Entry(3, 1, nil) }
	purged := three().Cut().Entry(4, 1, nil)
	purged.Segments = purged.Segments[1:]
	for name, c := range map[string]struct {
		wal  *etcdwaltest.WAL
		from uint64
		want []string
	}{
		"across segments":          {three().Cut().Entry(4, 2, nil), 3, []string{"3/1", "4/2"}},
		"first segment purged":     {purged, 0, []string{"4/1"}},
		"overwritten":              {three().Entry(2, 2, nil), 0, []string{"1/1", "2/2"}},
		"overwritten from below":   {three().Entry(2, 2, nil), 3, nil},
		"written again":            {three().Entry(2, 1, nil).Entry(3, 1, nil), 0, []string{"1/1", "2/1", "3/1"}},
		"overwritten twice":        {three().Entry(3, 2, nil).Entry(2, 3, nil), 0, []string{"1/1", "2/3"}},
		"received snapshot":        {three().Snapshot(8, 2).Entry(9, 2, nil), 3, []string{"3/1", "9/2"}},
		"larger than the buffer":   {three().Entry(4, 1, value(300_000)).Entry(5, 1, nil), 4, []string{"4/1", "5/1"}},
		"own snapshot":             {three().Snapshot(2, 1), 2, []string{"2/1", "3/1"}},
		"snapshot of another term": {three().Snapshot(2, 2), 2, nil},
	} {
		got, err := read(t.TempDir(), c.wal, c.from)
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestNoSegments(t *testing.T) {
	_, err := etcdwal.Read(t.TempDir())
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestMissingSegment(t *testing.T) {
	w := etcdwaltest.New(t).Cut().Entry(1, 1, nil).Cut().Entry(2, 1, nil)
	w.Segments = slices.Delete(w.Segments, 1, 2)
	_, err := read(t.TempDir(), w, 0)
	require.ErrorIs(t, err, etcdwal.ErrDamaged)
}

// tears returns what a crash can leave of a write that starts at an offset: the file ends early, or
// some of the write's sectors are missing.
func tears(data []byte, offset int) map[string][]byte {
	const sector = 512
	without := func(from, to int) []byte {
		torn := append(slices.Clone(data), make([]byte, 2*sector)...)
		clear(torn[max(from, offset):to])
		return torn
	}
	all := map[string][]byte{"ends in the length": data[:offset+3], "ends after the length": data[:offset+8]}
	for at := offset / sector * sector; at < offset+2000; at += sector {
		all[fmt.Sprint("ends at ", at+sector)] = data[:at+sector]
		all[fmt.Sprint("zeros from ", at)] = without(at, len(data))
		all[fmt.Sprint("lacks the sector at ", at)] = without(at, at+sector)
	}
	return all
}

func value(size int) *pb.PutRequest { return &pb.PutRequest{Value: bytes.Repeat([]byte("v"), size)} }

func TestTornWriteIsIgnored(t *testing.T) {
	dir := t.TempDir()
	for size := 0; size < 512; size += 8 { // the write starts at each position in a sector
		w := etcdwaltest.New(t).Entry(1, 1, value(size))
		offset := len(w.Segments[0])
		w.Entry(2, 1, value(3000)).Entry(3, 1, nil).State(1, 1)
		for name, data := range tears(w.Segments[0], offset) {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "0.wal"), data, 0o600))
			log, err := etcdwal.Read(dir)
			require.NoError(t, err, "%s, offset %d", name, offset)
			require.EqualValues(t, 1, log.HighestIndex, name)
		}
	}
}

func TestMissingSectorBeforeASyncIsDamage(t *testing.T) {
	for name, later := range map[string]func(*etcdwaltest.WAL) *etcdwaltest.WAL{
		"another write":   func(w *etcdwaltest.WAL) *etcdwaltest.WAL { return w.Entry(3, 1, nil).State(1, 2).Entry(4, 1, nil) },
		"another segment": (*etcdwaltest.WAL).Cut,
	} {
		for at := 0; at < 2048; at += 512 {
			w := etcdwaltest.New(t).Entry(1, 1, nil)
			offset := len(w.Segments[0])
			clear(later(w.Entry(2, 1, value(3000))).Segments[0][max(at, offset) : at+512])
			_, err := read(t.TempDir(), w, 0)
			require.ErrorIs(t, err, etcdwal.ErrDamaged, "%s, sector at %d", name, at)
		}
	}
}

func TestFlippedBitNeverLosesAnEntry(t *testing.T) {
	w, dir := etcdwaltest.New(t).Entry(1, 1, nil).State(1, 1).Entry(2, 1, &pb.PutRequest{Key: []byte("key")}), t.TempDir()
	for bit := range 8 * len(w.Segments[0]) {
		w.Segments[0][bit/8] ^= 1 << (bit % 8)
		if got, err := read(dir, w, 0); err == nil {
			require.Equal(t, []string{"1/1", "2/1"}, got, "byte %d, bit %d", bit/8, bit%8)
		}
		w.Segments[0][bit/8] ^= 1 << (bit % 8)
	}
}

// etcd preallocates each segment, and a corrupt length can cover all of it.
func TestAllocationsDoNotDependOnTheFile(t *testing.T) {
	const segmentBytes = 64_000_000
	w := etcdwaltest.New(t).Entry(1, 1, nil).State(1, 1)
	valid := w.Segments[0]
	longFrame := binary.LittleEndian.AppendUint64(slices.Clone(valid), segmentBytes/2)
	const entryWithPayload = "\x08\x02\x1a"
	longPayload := binary.AppendUvarint(append(slices.Clone(longFrame), entryWithPayload...), segmentBytes/2-7)
	for name, data := range map[string][]byte{"valid": valid, "long frame": longFrame, "long payload": longPayload} {
		path := filepath.Join(t.TempDir(), "0.wal")
		require.NoError(t, os.WriteFile(path, data, 0o600))
		require.NoError(t, os.Truncate(path, segmentBytes))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		log, err := etcdwal.Read(filepath.Dir(path))
		runtime.ReadMemStats(&after)
		require.NoError(t, err, name)
		require.EqualValues(t, 1, log.HighestIndex, name)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20), name)
	}
}
