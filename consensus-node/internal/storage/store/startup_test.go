package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// indexed is a Store with the key index that a node would hold beside it.
type indexed struct {
	*Store
	t     *testing.T
	state *mvcc.State
	// fromIndex reports whether the state came from VisitIndex.
	fromIndex bool
}

type allLeases struct{}

func (allLeases) Exists(int64) bool { return true }

func openIndexed(t *testing.T, path string, opts Options) *indexed {
	t.Helper()
	s := &indexed{Store: open(t, path, opts), t: t}
	meta, err := s.Meta()
	require.NoError(t, err)
	loader, r := mvcc.NewLoader(meta.CompactRevision()), reader(t, s.Store)
	defer r.Close()
	s.fromIndex, err = r.VisitIndex(loader.AddIndexed)
	require.NoError(t, err)
	if !s.fromIndex {
		require.NoError(t, r.Visit(loader.Add))
	}
	s.state = loader.State()
	return s
}

// write makes n puts and deletions of 100 keys, some with leases.
func (s *indexed) write(n int) {
	s.t.Helper()
	for i := range n {
		r, key := reader(s.t, s.Store), fmt.Append(nil, "k", i*7%100)
		env := mvcc.Env{Values: r, Leases: allLeases{}}
		var eff mvcc.Effects
		var err error
		if i%13 == 0 {
			_, eff, err = s.state.DeleteRange(&pb.DeleteRangeRequest{Key: key, RangeEnd: append(key, '5')}, env)
		} else {
			_, eff, err = s.state.Put(&pb.PutRequest{Key: key, Value: bytes.Repeat([]byte("v"), i%9*700), Lease: int64(i % 3)}, env)
		}
		require.NoError(s.t, err)
		require.NoError(s.t, s.Apply(Batch{Index: r.Index() + 1, Term: 1, Writes: eff.Writes}))
		r.Close()
	}
}

// compact compacts all but the last 50 revisions, and stops after the first deletions unless whole is set.
func (s *indexed) compact(whole bool) {
	s.t.Helper()
	require.NoError(s.t, s.Flush(s.t.Context()))
	at := s.state.Revision() - 50
	require.NoError(s.t, s.state.Compact(at))
	for done := false; !done; {
		var drops []mvcc.Drop
		drops, done = s.state.CompactStep(20, 20)
		require.NoError(s.t, s.Apply(Batch{Index: s.Durable(), Drop: drops, Rows: []Row{ScheduledCompact(at)}}))
		done = done || !whole && len(drops) > 0
	}
}

func (s *indexed) stop() {
	s.t.Helper()
	require.NoError(s.t, s.CloseWithIndex(s.t.Context(), s.state.View()))
}

func (s *indexed) describe() []string {
	view := s.state.View()
	lines := []string{fmt.Sprint(view.Revision(), view.CompactRevision(), view.Keys(), s.state.Compacting())}
	view.EachChange(func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) bool {
		lines = append(lines, fmt.Sprint(rev, tombstone, string(kv.Key), kv.CreateRevision, kv.Version, kv.Lease))
		return true
	})
	return lines
}

// verifySkipped reports whether Open skipped the revision bucket, and requires that to be intact.
func (s *indexed) verifySkipped() bool {
	s.t.Helper()
	skipped, err := s.VerifySkipped(s.t.Context())
	require.NoError(s.t, err)
	return skipped
}

// stopped returns a cleanly closed database that has an index file, and a description of its state.
func stopped(t *testing.T) (path string, state []string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "db")
	s := openIndexed(t, path, testOptions())
	s.write(600)
	s.compact(true)
	s.stop()
	require.FileExists(t, path+indexSuffix)
	return path, s.describe()
}

// requireConsistent runs bbolt's own check, which finds pages that are both free and in use, or neither.
func requireConsistent(t *testing.T, path string) (free int) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) (first error) {
		for err := range tx.Check() {
			first = err
		}
		return first
	}))
	return db.Stats().FreePageN
}

func TestEveryKindOfStartGivesTheSameState(t *testing.T) {
	path, want := stopped(t)
	small := testOptions()
	small.LargeBytes = 1 << 30
	for round := range 2 {
		for _, start := range []struct {
			name               string
			opts               Options
			fromIndex, skipped bool
			saves              bool
		}{
			{name: "from the index file", opts: testOptions(), fromIndex: true, skipped: true},
			{name: "in one pass", opts: testOptions(), fromIndex: true},
			{name: "as a small database", opts: small, saves: true},
			{name: "after a small database", opts: testOptions(), fromIndex: true, saves: true},
		} {
			s := openIndexed(t, path, start.opts)
			require.Equal(t, want, s.describe(), "%s, round %d", start.name, round)
			require.Equal(t, start.fromIndex, s.fromIndex, start.name)
			require.Equal(t, start.skipped, s.verifySkipped(), start.name)
			require.NoFileExists(t, path+indexSuffix, start.name)
			s.write(200)
			s.compact(true)
			require.NoError(t, s.verifyCurrent(t.Context()), start.name)
			if want = s.describe(); start.saves {
				s.stop()
			} else {
				require.NoError(t, s.Close(t.Context()))
			}
			requireConsistent(t, path)
		}
	}
}

func TestAnIndexFileThatDoesNotFitIsIgnored(t *testing.T) {
	for name, change := range map[string]func(path string, index []byte){
		"truncated": func(path string, index []byte) {
			require.NoError(t, os.Truncate(path+indexSuffix, int64(len(index)-1)))
		},
		"empty": func(path string, _ []byte) { require.NoError(t, os.Truncate(path+indexSuffix, 0)) },
		"changed record": func(path string, index []byte) {
			overwrite(t, path+indexSuffix, len(index)-6, []byte{^index[len(index)-6]})
		},
		"other layout": func(path string, _ []byte) { overwrite(t, path+indexSuffix, 6, []byte("2")) },
		"written database": func(path string, _ []byte) {
			require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(time.Second)))
		},
		"later transaction": func(path string, _ []byte) {
			unnoticed(t, path, func() { writeBolt(t, path, func(*bbolt.Tx) error { return nil }) })
		},
		"changed freelist": func(path string, _ []byte) {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			meta, _, err := boltfile.ReadMeta(bytes.NewReader(data), os.Getpagesize())
			require.NoError(t, err)
			root := meta[pageHeader+16:][:pageIDBytes]
			unnoticed(t, path, func() { overwrite(t, path, int(metaPage(meta).get(metaFreelist))*len(meta)+pageHeader, root) })
		},
	} {
		path, want := stopped(t)
		index, err := os.ReadFile(path + indexSuffix)
		require.NoError(t, err)
		change(path, index)
		s := openIndexed(t, path, testOptions())
		require.False(t, s.verifySkipped(), name)
		require.Equal(t, want, s.describe(), name)
		require.NoError(t, s.Close(t.Context()))
		requireConsistent(t, path)
	}
}

// unnoticed changes a file and keeps its modification time, as a failing disk does.
func unnoticed(t *testing.T, path string, change func()) {
	t.Helper()
	info, err := os.Stat(path)
	require.NoError(t, err)
	change()
	require.NoError(t, os.Chtimes(path, time.Time{}, info.ModTime()))
}

func TestDamageWhileStoppedIsFoundAfterTheStart(t *testing.T) {
	for name, offset := range map[string]func(row int) int{
		"value": func(row int) int { return row + 10 },
		"page":  func(row int) int { return row - row%os.Getpagesize() },
	} {
		path := filepath.Join(t.TempDir(), "db")
		s := openIndexed(t, path, testOptions())
		_, eff, err := s.state.Put(&pb.PutRequest{Key: []byte("first"), Value: []byte("the value that changes")}, mvcc.Env{})
		require.NoError(t, err)
		require.NoError(t, s.Apply(Batch{Index: 1, Term: 1, Writes: eff.Writes}))
		s.write(100)
		s.stop()
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		unnoticed(t, path, func() { overwrite(t, path, offset(bytes.Index(data, []byte("the value that"))), []byte("damage")) })

		s = openIndexed(t, path, testOptions())
		_, err = s.VerifySkipped(t.Context())
		require.ErrorIs(t, err, ErrCorrupt, name)
		require.ErrorIs(t, s.Damage(), ErrCorrupt, name)
		s.stop()
		require.NoFileExists(t, path+indexSuffix, name)
		again, err := Open(path, testOptions())
		if err == nil {
			err = again.Damage()
			require.NoError(t, again.Close(t.Context()))
		}
		require.ErrorIs(t, err, ErrCorrupt, "%s: the next start", name)
	}
}

func TestDamageOutsideTheRevisionsPreventsAStartFromTheIndexFile(t *testing.T) {
	path, _ := stopped(t)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	meta, _, err := boltfile.ReadMeta(bytes.NewReader(data), os.Getpagesize())
	require.NoError(t, err)
	root := binary.NativeEndian.Uint64(meta[pageHeader+16:])
	unnoticed(t, path, func() { overwrite(t, path, int(root)*len(meta), []byte("damage")) })
	_, err = Open(path, testOptions())
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, fmt.Sprintf("page %d ", root))
}

// During a compaction the index lacks revisions that are still stored. A start from it would never delete them.
func TestNoIndexFileDuringACompaction(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := openIndexed(t, path, testOptions())
	s.write(600)
	s.compact(false)
	s.stop()
	require.NoFileExists(t, path+indexSuffix)
	require.True(t, openIndexed(t, path, testOptions()).state.Compacting())
}

func TestVisitIndexIsNotUsedAfterAChange(t *testing.T) {
	path, _ := stopped(t)
	s := open(t, path, testOptions())
	require.NoError(t, s.Apply(Batch{Index: 1000, Term: 1, Writes: []mvcc.Write{putAt(rev(1000, 0), "k", "v")}}))
	used, err := reader(t, s).VisitIndex(func(mvcc.Revision, bool, *mvccpb.KeyValue) { t.Error("a stale index was read") })
	require.NoError(t, err)
	require.False(t, used)
}

// An index of several blocks, with a key that repeats across their boundaries.
func TestALongIndexFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := openIndexed(t, path, testOptions())
	for i := range 60 {
		_, eff, err := s.state.Put(&pb.PutRequest{Key: bytes.Repeat([]byte{byte(i / 2)}, blockBytes/10)}, mvcc.Env{})
		require.NoError(t, err)
		require.NoError(t, s.Apply(Batch{Index: uint64(i + 1), Term: 1, Writes: eff.Writes}))
	}
	s.stop()
	again := openIndexed(t, path, testOptions())
	require.True(t, again.verifySkipped())
	require.True(t, slices.Equal(s.describe(), again.describe()))
}

func TestCloseSkipsTheIndexWhenTimeIsShort(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := openIndexed(t, path, testOptions())
	s.write(10)
	require.NoError(t, s.Flush(t.Context()))
	ctx, cancel := context.WithTimeout(t.Context(), closeReserve)
	defer cancel()
	require.NoError(t, s.CloseWithIndex(ctx, s.state.View()))
	require.NoFileExists(t, path+indexSuffix)
}

// The lengths cover a freelist that extends the file, one of several pages, and bbolt's encoding of a long one.
func TestWrittenFreelist(t *testing.T) {
	const pageSize = 1024
	for _, pages := range []int{0, 300, longFreelist + 1000} {
		path := filepath.Join(t.TempDir(), "db")
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageSize, NoFreelistSync: true, NoSync: true})
		require.NoError(t, err)
		require.NoError(t, db.Update(initialize))
		for _, value := range [][]byte{make([]byte, pages*pageSize), nil} {
			require.NoError(t,
				db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte(schema.Meta)).Put([]byte("x"), value) }))
		}
		require.NoError(t, db.Close())
		for range 3 { // later starts replace a stored freelist
			require.NoError(t, open(t, path, testOptions()).Close(t.Context()))
			require.GreaterOrEqual(t, requireConsistent(t, path), pages-pages/32)
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			meta, _, err := boltfile.ReadMeta(bytes.NewReader(data), pageSize)
			require.NoError(t, err)
			require.Positive(t, meta.Freelist(bytes.NewReader(data)).Size())

			// A crash that tears the meta page leaves the previous transaction intact.
			clear(data[metaPage(meta).get(0)*pageSize+metaTx:][:8])
			data[metaPage(meta).get(0)*pageSize+metaChecksum]++
			requireConsistent(t, writeDamaged(t, data))
		}
	}
}
