package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

func randomText(rng *rand.Rand, size int) string {
	text := make([]byte, size)
	for i := range text {
		text[i] = byte(rng.Uint32())
	}
	return string(text)
}

// siblings returns values of a few kinds, which resemble those of their kind and do not shrink alone.
func siblings(rng *rand.Rand) func() string {
	kinds := []string{randomText(rng, 40), randomText(rng, 600), randomText(rng, 3000), randomText(rng, 3000)}
	return func() string {
		kind := kinds[rng.IntN(len(kinds))]
		if rng.IntN(100) == 0 {
			kind = string(bytes.Repeat([]byte(kind), 30)) // larger than a dictionary
		}
		return kind + randomText(rng, rng.IntN(30))
	}
}

func compressing() Options {
	opts := testOptions()
	opts.Compress = true
	return opts
}

func allowCompression(t *testing.T, s *Store, index uint64) {
	t.Helper()
	require.NoError(t, s.Apply(Batch{Index: index, Term: 1, Rows: []Row{
		{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: feature.Compression.Row()},
	}}))
	require.NoError(t, s.Flush(t.Context()))
}

// requireAccounts recomputes the buckets of compression from the rows.
func requireAccounts(t *testing.T, s *Store) {
	t.Helper()
	require.NoError(t, s.Flush(t.Context()))
	uses, counted, saved := map[string]int64{}, map[string]int64{}, int64(0)
	require.NoError(t, s.currentFile().db.View(func(tx *bbolt.Tx) error {
		each := func(name string, fn func(key, row []byte)) {
			if b := tx.Bucket([]byte(name)); b != nil {
				require.NoError(t, b.ForEach(func(k, v []byte) error { fn(k, v); return nil }))
			}
		}
		each(schema.Key, func(_, row []byte) {
			parsed, err := compressed.Parse(row)
			require.NoError(t, err)
			if saved += int64(parsed.Size - len(row)); parsed.Base != (compressed.Revision{}) {
				uses[string(mvcc.AppendBucketKey(nil, mvcc.Revision(parsed.Base), false))]++
			}
		})
		each(schema.OwnBases, func(key, row []byte) {
			require.Positive(t, uses[string(key)], "base %x is kept although no row needs it", key)
			saved -= int64(len(row))
		})
		each(schema.OwnBaseUses, func(key, _ []byte) {
			if string(key) != savedKey {
				counted[string(key)] = readNumber(tx.Bucket([]byte(schema.OwnBaseUses)), key)
			}
		})
		return nil
	}))
	require.Equal(t, uses, counted)
	require.Equal(t, saved, s.Saved())
}

// Compression is switched on and off, with compactions also during a defragmentation. A second Store gets the same
// entries and never compresses.
func TestCompressionAgainstAModel(t *testing.T) {
	rng := newRand(t)
	m := &model{rng: rng, index: 1, main: 1, stored: map[mvcc.Revision]mvcc.Write{}, value: siblings(rng)}
	s, plain := open(t, filepath.Join(t.TempDir(), "db"), compressing()), open(t, filepath.Join(t.TempDir(), "db"), testOptions())
	allowCompression(t, s, 1)
	allowCompression(t, plain, 1)
	apply := func(entries int) {
		for range entries {
			b := m.next()
			require.NoError(t, errors.Join(s.Apply(b), plain.Apply(b)))
			if rng.IntN(10) == 0 {
				require.NoError(t, s.Flush(t.Context()))
			}
		}
		require.NoError(t, s.Flush(t.Context()))
	}
	for round := range 8 {
		apply(60)
		if rng.IntN(2) == 0 {
			s.onStep = func(step string) {
				if step == "round" || step == "rows" {
					apply(15)
				}
			}
			require.NoError(t, s.Defragment(t.Context()))
			require.Equal(t, s.Compressing(), s.Saved() > 0)
			apply(10)
		}
		requireAccounts(t, s)
		p := m.picture(t, s)
		require.NoError(t, p.check(rng))
		p.reader.Close()
		want, err := plain.Hash(t.Context())
		require.NoError(t, err)
		got, err := s.Hash(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.NoError(t, s.verifyCurrent(t.Context()))

		require.NoError(t, s.Close(t.Context()))
		opts := testOptions()
		opts.Compress, opts.LargeBytes = round%3 != 1, 0
		s = open(t, s.path, opts)
		require.NoError(t, s.Damage())
	}
}

// putSiblings writes count similar values after the given revision, which is also the entry's index.
func putSiblings(t *testing.T, s *Store, after int64, count int, shared string) {
	t.Helper()
	b := Batch{Index: uint64(after) + uint64(count), Term: 1}
	for i := range int64(count) {
		b.Writes = append(b.Writes, putAt(rev(after+1+i, 0), fmt.Sprint("key", after+i), fmt.Sprint(shared, after+i)))
	}
	require.NoError(t, s.Apply(b))
	require.NoError(t, s.Flush(t.Context()))
}

func TestCompressionWaitsForTheFeatureLevel(t *testing.T) {
	s, shared := open(t, filepath.Join(t.TempDir(), "db"), compressing()), randomText(newRand(t), 4000)
	putSiblings(t, s, 1, 500, shared)
	require.NoError(t, s.Defragment(t.Context()))
	require.Zero(t, s.Saved())
	before := s.SizeInUse()
	share, err := s.EstimateCompression()
	require.NoError(t, err)

	allowCompression(t, s, 502)
	require.NoError(t, s.Defragment(t.Context()))
	require.Less(t, s.SizeInUse(), before/10)
	require.Less(t, share, 0.1)
}

func TestExpansionStaysWithinTheQuota(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "db"), compressing())
	allowCompression(t, s, 1)
	putSiblings(t, s, 1, 500, randomText(newRand(t), 4000))
	require.NoError(t, s.Close(t.Context()))
	opts := testOptions()
	opts.ExpandedBytesMax = 1 << 20
	s = open(t, s.path, opts)
	require.ErrorIs(t, s.Defragment(t.Context()), ErrExpands)
	require.Len(t, content(t, reader(t, s)), 500)
}

// The deleted value is the base of the others, and is stored as it is because it does not shrink.
func TestDefragmentationPurgesABase(t *testing.T) {
	rng := newRand(t)
	s, shared, secret := open(t, filepath.Join(t.TempDir(), "db"), compressing()), randomText(rng, 2000), randomText(rng, 64)
	allowCompression(t, s, 1)
	require.NoError(t, s.Apply(Batch{Index: 2, Term: 1, Writes: []mvcc.Write{putAt(rev(2, 0), "key", shared+secret)}}))
	putSiblings(t, s, 2, 50, shared)
	require.NoError(t, s.Apply(Batch{Index: 52, Drop: []mvcc.Drop{{Rev: rev(2, 0)}}}))
	requireAccounts(t, s)
	bases := 0
	require.NoError(t, s.ForEach(schema.OwnBases, func(_, row []byte) error {
		bases += bytes.Count(row, []byte(secret))
		return nil
	}))
	require.Equal(t, 1, bases)

	want := content(t, reader(t, s))
	require.NoError(t, s.Defragment(t.Context()))
	file, err := os.ReadFile(s.path)
	require.NoError(t, err)
	require.False(t, bytes.Contains(file, []byte(secret[:16])))
	require.Equal(t, want, content(t, reader(t, s)))
	require.Positive(t, s.Saved())
}

func TestIncompressibleValuesAreStoredAsTheyAre(t *testing.T) {
	rng := newRand(t)
	s := open(t, filepath.Join(t.TempDir(), "db"), compressing())
	allowCompression(t, s, 1)
	for i := range int64(50) {
		putSiblings(t, s, 1+i, 1, randomText(rng, 1000))
	}
	require.NoError(t,
		s.ForEach(schema.OwnBaseUses, func(key, _ []byte) error { return fmt.Errorf("unexpected row %x", key) }))
}

func TestAcceptedChangeOfACompressedValueAffectsOnlyItsDependents(t *testing.T) {
	rng := newRand(t)
	s, shared := open(t, filepath.Join(t.TempDir(), "db"), compressing()), randomText(rng, 500)
	allowCompression(t, s, 1)
	putSiblings(t, s, 1, 2, shared)
	putSiblings(t, s, 3, 1, "short")
	require.NoError(t, s.Close(t.Context()))
	file, err := os.ReadFile(s.path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(s.path, bytes.ReplaceAll(file, []byte(shared), []byte(randomText(rng, len(shared)))), 0o600))
	require.NoError(t, os.WriteFile(s.path+acceptSuffix, nil, 0o600))

	s = open(t, s.path, compressing())
	r := reader(t, s)
	_, err = r.Value(rev(3, 0))
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, `key "key2"`)
	require.NoError(t, s.Damage())
	_, err = r.Value(rev(4, 0))
	require.NoError(t, err)
}
