package store

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// withLog returns opts with a logger, and its output. Read that only while the Store is idle.
func withLog(opts Options) (Options, *bytes.Buffer) {
	logged := &bytes.Buffer{}
	opts.Logger = slog.New(slog.NewTextHandler(logged, nil))
	return opts, logged
}

// bugs holds faults of the program that can occur while it reads an intact database.
var bugs = map[string]func(*bbolt.Tx){
	"panic":           func(*bbolt.Tx) { panic("a bug") },
	"nil pointer":     func(*bbolt.Tx) { new(base).file.acquire() },
	"library":         func(*bbolt.Tx) { (*s2.Dict)(nil).Bytes() },
	"bbolt is misled": func(tx *bbolt.Tx) { _ = tx.Rollback() },
}

func TestABugIsNoDamageOfAnOpenStore(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "db"), testOptions())
	putSiblings(t, s, 1, 10, "value")
	b := s.base.Load()
	inGuard := func(bug func(*bbolt.Tx)) func() {
		return func() { _ = b.guard(func() { _ = b.file.db.View(func(tx *bbolt.Tx) error { bug(tx); return nil }) }) }
	}
	for name, bug := range bugs {
		require.Panics(t, inGuard(bug), name)
		require.NoError(t, s.Damage(), name)
	}
	// Damage that hides a bucket causes the same panic, so only a check of the file can distinguish the two.
	require.Panics(t, inGuard(func(tx *bbolt.Tx) { tx.Bucket([]byte("unknown")).Cursor() }))
	require.NoError(t, s.Damage())
}

func TestABugIsNoDamageOfAFile(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "db"), testOptions())
	putSiblings(t, s, 1, 10, "value")
	require.NoError(t, s.Close(t.Context()))
	for name, bug := range bugs {
		read := func(tx *bbolt.Tx) error { bug(tx); return nil }
		require.Panics(t, func() { _ = inspect(s.path, testOptions(), nil, read) }, name)
		source, err := OpenForeign(s.path)
		require.NoError(t, err)
		require.Panics(t, func() { _ = source.view(read) }, name)
		require.NoError(t, source.Close())
	}
}

func TestPagesThatChangeAfterTheirCheckAreDamage(t *testing.T) {
	for name, damage := range map[string]func(path string, size int){
		"overwritten": func(path string, size int) {
			overwrite(t, path, 2*os.Getpagesize(), bytes.Repeat([]byte{0xff}, size-2*os.Getpagesize()))
		},
		"cut": func(path string, _ int) { require.NoError(t, os.Truncate(path, int64(2*os.Getpagesize()))) },
	} {
		data := large(t)
		path := writeDamaged(t, data)
		source, err := OpenForeign(path)
		require.NoError(t, err)
		damage(path, len(data))
		require.ErrorIs(t, source.Rows(schema.Key, func(_, _ []byte) error { return nil }), ErrUnreadable, name)
		require.NoError(t, source.Close())

		path = writeDamaged(t, data)
		err = inspect(path, testOptions(), func(*bbolt.Tx) error { damage(path, len(data)); return nil }, nil)
		require.ErrorIs(t, err, ErrCorrupt, name)

		path = writeDamaged(t, data)
		s := open(t, path, testOptions())
		damage(path, len(data))
		_, err = s.Hash(t.Context())
		require.ErrorIs(t, err, ErrCorrupt, name)
		require.ErrorIs(t, s.Damage(), ErrCorrupt, name)
	}
}

// The commit gets nil for the bucket, and panics when it uses that.
func TestABucketWithADamagedNameFailsTheCommit(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "db"), compressing())
	putSiblings(t, s, 1, 10, "value")
	data, err := os.ReadFile(s.path)
	require.NoError(t, err)
	damagedName := schema.OwnMeta[:len(schema.OwnMeta)-1] + "!"
	overwrite(t, s.path, 0, bytes.ReplaceAll(data, []byte(schema.OwnMeta), []byte(damagedName)))
	require.NoError(t, s.Apply(Batch{Index: 12, Term: 1, Writes: []mvcc.Write{putAt(rev(12, 0), "key", "value")}}))
	require.ErrorIs(t, s.Flush(t.Context()), ErrCorrupt)
	require.ErrorIs(t, s.Damage(), ErrCorrupt)
}

func TestARowIsStoredPlainIfTheEncoderFails(t *testing.T) {
	opts, logged := withLog(compressing())
	h, shared := newHistory(t, opts), randomText(newRand(t), 1000)
	h.store.currentFile().encoder.Restrict(func(key, _ []byte) bool {
		if string(key) == "b" {
			panic("a bug")
		}
		return true
	})
	h.put("a", shared)
	h.put("b", shared)
	h.flush()
	require.NoError(t, h.store.Damage())
	require.Zero(t, h.store.Saved())
	require.Contains(t, logged.String(), "a bug")
	kv, err := reader(t, h.store).Value(h.latest["b"])
	require.NoError(t, err)
	require.Equal(t, shared, string(kv.GetValue()))

	h.put("c", shared)
	h.put("d", shared)
	requireAccounts(t, h.store)
	require.Positive(t, h.store.Saved(), "later rows are compressed again")
}

func TestTheEncoderDoesNotHideADamagedBase(t *testing.T) {
	data := large(t)
	path := writeDamaged(t, data)
	source, err := OpenForeign(path)
	require.NoError(t, err)
	defer source.Close()
	var e delta.Encoder
	row := dbformat.AppendEncoded(nil, putAt(rev(2, 0), "key", randomText(newRand(t), 1000)).KV)
	err = source.view(func(tx *bbolt.Tx) error {
		find := new(newFinder(tx)).find
		e.Encode(compressed.Revision{Main: 2}, row, find)
		overwrite(t, path, 2*os.Getpagesize(), bytes.Repeat([]byte{0xff}, len(data)-2*os.Getpagesize()))
		e.Encode(compressed.Revision{Main: 3}, row, find)
		return nil
	})
	require.ErrorIs(t, err, ErrUnreadable)
}

// The search for the damage must not touch the memory map, of which not even the first page is left.
func TestAnEmptiedFileIsDamage(t *testing.T) {
	path := writeDamaged(t, large(t))
	s := open(t, path, testOptions())
	require.NoError(t, os.Truncate(path, 0))
	_, err := reader(t, s).Value(rev(2, 0))
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorIs(t, s.Damage(), ErrCorrupt)
}
