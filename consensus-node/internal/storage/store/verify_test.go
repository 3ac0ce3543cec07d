package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// overwrite changes a database file in place, as a failing disk does.
func overwrite(t *testing.T, path string, offset int, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(data, int64(offset))
	require.NoError(t, errors.Join(err, f.Close()))
}

// damageKinds returns ways to damage the database in data, as bytes to write at an offset.
func damageKinds(t *testing.T, data []byte) map[string]map[int][]byte {
	t.Helper()
	pages := used(t, data)
	at := func(id int) []byte { return data[id*testPageBytes:][:testPageBytes] }
	leaves := slices.DeleteFunc(pages["leaf"], func(id int) bool { return !bytes.Contains(at(id), []byte("vvvv")) })
	first, second, branch := leaves[0]*testPageBytes, leaves[1]*testPageBytes, pages["branch"][0]*testPageBytes
	garbage := bytes.Repeat([]byte{0xa5, 0xff, 0x17}, 512)
	return map[string]map[int][]byte{
		"zeroed leaf":     {first: make([]byte, 512)},
		"garbage leaf":    {first: garbage},
		"zeroed branch":   {branch: make([]byte, 512)},
		"garbage branch":  {branch + pageHeader: garbage},
		"swapped leaves":  {first: at(leaves[1]), second: at(leaves[0])},
		"undecodable row": {first + bytes.Index(at(leaves[0]), []byte("\n\x02k")): {0xff}},
	}
}

func TestDamageUnderAnOpenStoreIsFound(t *testing.T) {
	t.Parallel()
	good := large(t)
	kinds := damageKinds(t, good)
	overflow := bytes.Index(good, bytes.Repeat([]byte("v"), 3*testPageBytes))/testPageBytes + 1
	kinds["zeroed overflow page inside a value"] = map[int][]byte{overflow * testPageBytes: make([]byte, testPageBytes)}
	kinds["one bit inside a value"] = map[int][]byte{overflow * testPageBytes: {'w'}}
	for name, writes := range kinds {
		t.Run(name, func(t *testing.T) {
			path, opts, reported := writeDamaged(t, good), testOptions(), 0
			opts.OnDamage = func() { reported++ }
			s := open(t, path, opts)
			require.NoError(t, s.verifyCurrent(t.Context()))
			for offset, data := range writes {
				overwrite(t, path, offset, data)
			}
			before, err := os.ReadFile(path)
			require.NoError(t, err)

			require.ErrorIs(t, s.verifyCurrent(t.Context()), ErrCorrupt)
			require.ErrorIs(t, s.Damage(), ErrCorrupt)
			require.Equal(t, 1, reported)
			require.ErrorIs(t, s.Defragment(t.Context()), ErrCorrupt)
			require.NoFileExists(t, path+copySuffix)
			after, err := os.ReadFile(path)
			require.NoError(t, err)
			require.True(t, bytes.Equal(before, after), "the file was changed")

			overwrite(t, path, 0, good)
			require.NoError(t, s.verifyCurrent(t.Context()))
			require.NoError(t, s.Damage())
		})
	}
}

func TestDamagedFilesAreRefused(t *testing.T) {
	t.Parallel()
	good := large(t)
	meta, err := VerifyFile(writeDamaged(t, good), nil)
	require.NoError(t, err)
	require.EqualValues(t, 2000, meta.Index)
	kinds := damageKinds(t, good)
	kinds["zeroed meta pages"] = map[int][]byte{0: make([]byte, 2*testPageBytes)}
	for name, writes := range kinds {
		path := writeDamaged(t, good)
		for offset, data := range writes {
			overwrite(t, path, offset, data)
		}
		_, err := VerifyFile(path, nil)
		require.ErrorIs(t, err, ErrCorrupt, name)
		if name == "undecodable row" { // the others check pages only
			continue
		}
		_, err = OpenForeign(path)
		require.ErrorIs(t, err, ErrUnreadable, name)
		s := open(t, filepath.Join(t.TempDir(), "db"), testOptions())
		require.ErrorIs(t, s.Install(path), ErrCorrupt, name)
		require.NoError(t, s.Damage(), "%s: the store's own file is intact", name)
	}
}

func TestVerifyRunsTheRowCheck(t *testing.T) {
	t.Parallel()
	path, opts, malformed := filepath.Join(t.TempDir(), "db"), testOptions(), errors.New("malformed lease")
	opts.CheckRows = func(rows Rows) error {
		return errors.Join(
			rows("absent", func(_, _ []byte) error { return errors.New("a row in no bucket") }),
			rows(schema.Lease, func(_, value []byte) error {
				if string(value) != "good" {
					return malformed
				}
				return nil
			}))
	}
	s := open(t, path, opts)
	require.NoError(t,
		s.Apply(Batch{Index: 1, Term: 1, Rows: []Row{{Bucket: schema.Lease, Key: []byte("a"), Value: []byte("good")}}}))
	require.NoError(t, s.verifyCurrent(t.Context()))
	require.NoError(t,
		s.Apply(Batch{Index: 2, Term: 1, Rows: []Row{{Bucket: schema.Lease, Key: []byte("b"), Value: []byte("bad")}}}))
	require.ErrorIs(t, s.verifyCurrent(t.Context()), malformed)
	require.NoError(t, s.Close(t.Context()))
	_, err := VerifyFile(path, opts.CheckRows)
	require.ErrorIs(t, err, malformed)
	require.ErrorIs(t, err, ErrCorrupt)
}

// The checksum follows puts, deletions and compaction through commits, Defragment, Install and Open.
func TestAHealthyStoreAlwaysVerifies(t *testing.T) {
	t.Parallel()
	random, path := newRand(t), filepath.Join(t.TempDir(), "db")
	opts := testOptions()
	opts.NoSync = true
	s := open(t, path, opts)
	var stored []mvcc.Drop
	for i := int64(1); i <= 600; i++ {
		write := putAt(rev(i+1, 0), "k", string(make([]byte, random.IntN(6000))))
		if random.IntN(4) == 0 {
			write = deleteAt(write.Rev, "k")
		}
		b := Batch{Index: uint64(i), Term: 1, Writes: []mvcc.Write{write}}
		if len(stored) > 0 && random.IntN(2) == 0 {
			at := random.IntN(len(stored))
			b.Drop, stored = []mvcc.Drop{stored[at]}, slices.Delete(stored, at, at+1)
		}
		stored = append(stored, mvcc.Drop{Rev: write.Rev, Tombstone: write.Tombstone})
		require.NoError(t, s.Apply(b))
		switch random.IntN(50) {
		case 0:
			require.NoError(t, s.Defragment(t.Context()))
		case 1:
			require.NoError(t, s.Close(t.Context()))
			s = open(t, path, opts)
		case 2:
			require.NoError(t, s.Close(t.Context()))
			s = open(t, filepath.Join(t.TempDir(), "db"), opts)
			require.NoError(t, s.Install(path))
			path = s.Path()
		case 3, 4, 5, 6:
			require.NoError(t, s.verifyCurrent(t.Context()))
		}
	}
	require.NoError(t, s.verifyCurrent(t.Context()))
}

func TestACanceledVerificationIsNoDamage(t *testing.T) {
	t.Parallel()
	s := open(t, writeDamaged(t, large(t)), testOptions())
	dbSnapshot, err := s.DBSnapshot(t.Context())
	require.NoError(t, err)
	defer dbSnapshot.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, dbSnapshot.Verify(ctx), context.Canceled)
	require.NoError(t, s.Damage())
}

func TestReadingADamagedPageIsAnError(t *testing.T) {
	t.Parallel()
	good := large(t)
	path := writeDamaged(t, good)
	s := open(t, path, testOptions())
	for offset, data := range damageKinds(t, good)["zeroed leaf"] {
		overwrite(t, path, offset, data)
	}
	r, failed := reader(t, s), 0
	for main := int64(2); main <= 2001; main++ {
		if _, err := r.Value(rev(main, 0)); errors.Is(err, ErrCorrupt) {
			failed++
		}
	}
	require.Positive(t, failed)
	require.ErrorIs(t, s.Damage(), ErrCorrupt)
	var err error
	for range r.Stored(&err) {
		continue
	}
	require.ErrorIs(t, err, ErrCorrupt)
	_, err = s.Hash(t.Context())
	require.ErrorIs(t, err, ErrCorrupt)
}

// bbolt would continue from the older meta page, and so lose a commit without an error.
func TestALostMetaPageFailsTheNextCommit(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	s := open(t, path, testOptions())
	require.NoError(t, s.Apply(Batch{Index: 1, Term: 1, Writes: []mvcc.Write{putAt(rev(2, 0), "a", "1")}}))
	require.NoError(t, s.Flush(t.Context()))
	overwrite(t, path, s.base.Load().tx.ID()%2*os.Getpagesize(), make([]byte, 512))
	require.NoError(t, s.Apply(Batch{Index: 2, Term: 1, Writes: []mvcc.Write{putAt(rev(3, 0), "b", "2")}}))
	require.ErrorIs(t, s.Flush(t.Context()), ErrCorrupt)
}
