package etcdwal_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/etcdwal/etcdwaltest"
)

// read returns the entries of a WAL as "index/term".
func read(dir string, w *etcdwaltest.WAL, from uint64) (entries []string, err error) {
	w.Write(dir)
	log, err := etcdwal.Read(dir, from)
	if err != nil {
		return nil, err
	}
	for _, e := range log.Entries {
		entries = append(entries, fmt.Sprintf("%d/%d", e.GetIndex(), e.GetTerm()))
	}
	return entries, nil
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
		"own snapshot":             {three().Snapshot(2, 1), 2, []string{"2/1", "3/1"}},
		"snapshot of another term": {three().Snapshot(2, 2), 2, nil},
	} {
		got, err := read(t.TempDir(), c.wal, c.from)
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestNoSegments(t *testing.T) {
	_, err := etcdwal.Read(t.TempDir(), 0)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestMissingSegment(t *testing.T) {
	w := etcdwaltest.New(t).Cut().Entry(1, 1, nil).Cut().Entry(2, 1, nil)
	w.Segments = slices.Delete(w.Segments, 1, 2)
	_, err := read(t.TempDir(), w, 0)
	require.ErrorIs(t, err, etcdwal.ErrDamaged)
}

func TestTornRecordIsIgnoredOnlyAtTheEnd(t *testing.T) {
	for size := 512; size <= 2048; size += 512 {
		w := etcdwaltest.New(t).Entry(1, 1, nil).Entry(2, 1, &pb.PutRequest{Value: bytes.Repeat([]byte("v"), 2500)})
		clear(w.Segments[0][size:])
		got, err := read(t.TempDir(), w, 0)
		require.NoError(t, err)
		require.Equal(t, []string{"1/1"}, got)

		_, err = read(t.TempDir(), w.Entry(3, 1, nil), 0)
		require.ErrorIs(t, err, etcdwal.ErrDamaged)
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
