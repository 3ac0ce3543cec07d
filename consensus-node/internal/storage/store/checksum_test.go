package store

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const sealedIndex = 0x1122334455

// sealedContent returns texts that sealedFile stores, by their place.
func sealedContent() map[string]string {
	return map[string]string{
		schema.Key: "first value", schema.Lease: "lease value",
		schema.AuthUsers: "user value", schema.Members: "member value",
		OwnPrefix + "view": "view value", "row key": "row key", "index": "\x11\x22\x33\x44\x55", "checksum key": sealKey,
	}
}

// sealedFile returns the path of a closed database with sealedContent.
func sealedFile(t *testing.T) string {
	t.Helper()
	path, texts := filepath.Join(t.TempDir(), "db"), sealedContent()
	s := open(t, path, testOptions())
	b := Batch{Index: sealedIndex, Term: 1, Writes: []mvcc.Write{
		putAt(rev(2, 0), "k", texts[schema.Key]), putAt(rev(3, 0), "k", "second"),
	}}
	for _, bucket := range []string{schema.Lease, schema.AuthUsers, schema.Members, OwnPrefix + "view"} {
		b.Put(bucket, []byte("row key"), []byte(texts[bucket]))
	}
	require.NoError(t, s.Apply(b))
	require.NoError(t, s.Close(t.Context()))
	return path
}

// changeText flips a bit in the last byte of each copy of text in a file.
func changeText(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Contains(data, []byte(text)), "%q", text)
	changed := []byte(text)
	changed[len(changed)-1] ^= 1
	overwrite(t, path, 0, bytes.ReplaceAll(data, []byte(text), changed))
}

// damageAtOpen returns what Open finds, and closes the database again.
func damageAtOpen(t *testing.T, path string) error {
	t.Helper()
	s := open(t, path, testOptions())
	defer func() { require.NoError(t, s.Close(t.Context())) }()
	return s.Damage()
}

// copyRowsOf replaces a database with a copy of its rows, as etcdutl and earlier releases defragment.
func copyRowsOf(t *testing.T, path string) {
	t.Helper()
	source, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	writeBolt(t, path+".copy", func(to *bbolt.Tx) error {
		return source.View(func(from *bbolt.Tx) error {
			return forEachRow(from, func(bucket string) error { _, err := to.CreateBucket([]byte(bucket)); return err },
				func(bucket string, key, value []byte) error {
					return to.Bucket([]byte(bucket)).Put(bytes.Clone(key), bytes.Clone(value))
				})
		})
	})
	require.NoError(t, source.Close())
	require.NoError(t, os.Rename(path+".copy", path))
}

// applyElsewhere applies an entry as an earlier release does.
func applyElsewhere(t *testing.T, path string) {
	t.Helper()
	writeBolt(t, path, func(tx *bbolt.Tx) error {
		b := Batch{Writes: []mvcc.Write{putAt(rev(4, 0), "k", "third")}}
		return writeRows(tx, []Row{
			{Bucket: schema.Key, Key: mvcc.AppendBucketKey(nil, rev(4, 0), false), Value: encodeWrites(&b)[0]},
			{Bucket: schema.Lease, Key: []byte("row key"), Delete: true},
			numberRow(schema.MetaConsistentIndex, sealedIndex+1),
		}, &checksum{})
	})
}

// compactElsewhere deletes a revision without a new index, as an earlier release does.
func compactElsewhere(t *testing.T, path string) {
	t.Helper()
	writeBolt(t, path, func(tx *bbolt.Tx) error {
		return writeRows(tx, []Row{
			{Bucket: schema.Key, Key: mvcc.AppendBucketKey(nil, rev(2, 0), false), Delete: true}, finishedCompact(3),
		}, &checksum{})
	})
}

func TestChangedBytesInAnyBucketAreFoundAfterARestart(t *testing.T) {
	t.Parallel()
	for place, text := range sealedContent() {
		path := sealedFile(t)
		changeText(t, path, text)
		_, err := VerifyFile(path, nil)
		require.ErrorIs(t, err, errChanged, place)
		_, err = OpenForeign(path)
		require.ErrorIs(t, err, ErrUnreadable, place)
		require.ErrorIs(t, open(t, filepath.Join(t.TempDir(), "db"), testOptions()).Install(path), ErrCorrupt, place)
		for range 2 {
			require.ErrorContains(t, damageAtOpen(t, path), path+acceptSuffix, place)
		}

		require.NoError(t, os.WriteFile(path+acceptSuffix, nil, 0o600))
		require.NoError(t, damageAtOpen(t, path), place)
		require.NoFileExists(t, path+acceptSuffix)
		require.NoError(t, damageAtOpen(t, path), place)
	}
}

func TestAnotherProgramsWritesAreNoDamage(t *testing.T) {
	t.Parallel()
	type write = func(*testing.T, string)
	commit := func(t *testing.T, path string) { writeBolt(t, path, func(*bbolt.Tx) error { return nil }) }
	unseal := func(t *testing.T, path string) {
		writeBolt(t, path,
			func(tx *bbolt.Tx) error { return tx.Bucket([]byte(schema.OwnMeta)).Delete([]byte(sealKey)) })
	}
	for name, test := range map[string]struct {
		writes []write
		// checked are the places where damage is found before a start has written a new checksum.
		checked []string
	}{
		"an empty commit":         {writes: []write{commit}},
		"no checksum":             {writes: []write{unseal, copyRowsOf}},
		"a copy":                  {[]write{copyRowsOf}, []string{schema.Key, schema.AuthUsers}},
		"an entry":                {[]write{applyElsewhere}, []string{schema.Key}},
		"an entry and a copy":     {[]write{applyElsewhere, copyRowsOf}, []string{schema.Key}},
		"a compaction":            {writes: []write{compactElsewhere}},
		"a compaction and a copy": {[]write{compactElsewhere, copyRowsOf}, []string{schema.AuthUsers}},
	} {
		written := func() string {
			path := sealedFile(t)
			for _, write := range test.writes {
				write(t, path)
			}
			return path
		}
		path := written()
		_, err := VerifyFile(path, nil)
		require.NoError(t, err, name)
		foreign, err := OpenForeign(path)
		require.NoError(t, err, name)
		require.NoError(t, foreign.Close())
		require.NoError(t, damageAtOpen(t, path), name)
		changeText(t, path, "second")
		require.ErrorIs(t, damageAtOpen(t, path), errChanged, "%s: the start has written a checksum", name)

		for _, place := range test.checked {
			path := written()
			changeText(t, path, sealedContent()[place])
			for range 2 {
				require.ErrorIs(t, damageAtOpen(t, path), errChanged, "%s: %s", name, place)
			}
		}
	}
}

func TestNoWriteHidesDamage(t *testing.T) {
	t.Parallel()
	for place, b := range map[string]Batch{
		schema.Key:       {Drop: []mvcc.Drop{{Rev: rev(2, 0)}}},
		schema.Lease:     {Rows: []Row{{Bucket: schema.Lease, Key: []byte("row key"), Delete: true}}},
		schema.AuthUsers: {Rows: []Row{{Bucket: schema.AuthUsers, Key: []byte("row key"), Value: []byte("new")}}},
	} {
		path := sealedFile(t)
		s := open(t, path, testOptions())
		changeText(t, path, sealedContent()[place])
		b.Index = sealedIndex + 1
		require.NoError(t, s.Apply(b))
		require.NoError(t, s.Close(t.Context()))
		require.ErrorIs(t, damageAtOpen(t, path), errChanged, place)
	}

	path := sealedFile(t)
	s := open(t, path, testOptions())
	s.onStep = func(step string) {
		if step == "round" { // after the verification, before the rows are copied
			changeText(t, path, sealedContent()[schema.Lease])
		}
	}
	require.NoError(t, s.Defragment(t.Context()))
	require.NoError(t, s.Close(t.Context()))
	require.ErrorIs(t, damageAtOpen(t, path), errChanged)
}

func TestAnImportedDatabaseHasAChecksum(t *testing.T) {
	t.Parallel()
	source, err := OpenForeign(sealedFile(t))
	require.NoError(t, err)
	defer source.Close()
	path := filepath.Join(t.TempDir(), "db")
	_, err = source.Import(t.Context(), path, Import{
		Row:   func(_ string, _, value []byte) ([]byte, bool, error) { return value, true, nil },
		End:   func() []Row { return []Row{{Bucket: schema.Lease, Key: []byte("row key"), Value: []byte("replaced")}} },
		Index: 1, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}},
	})
	require.NoError(t, err)
	_, err = VerifyFile(path, nil)
	require.NoError(t, err)
	changeText(t, path, "replaced")
	require.ErrorIs(t, damageAtOpen(t, path), errChanged)
}

func TestTheDamageMarkerOfAnEarlierReleaseCounts(t *testing.T) {
	t.Parallel()
	path := sealedFile(t)
	require.NoError(t, os.WriteFile(path+markerSuffix, nil, 0o600))
	_, err := OpenForeign(path)
	require.ErrorIs(t, err, errChangedBefore)
	s := open(t, path, testOptions())
	require.ErrorIs(t, s.verifyCurrent(t.Context()), errChangedBefore)
	r := reader(t, s)
	_, err = r.Row(rev(3, 0))
	require.ErrorIs(t, err, ErrCorrupt)
	require.ErrorIs(t, r.Scan(rev(2, 0), rev(3, 0), nil), ErrCorrupt)
	r.Close()
	require.NoError(t, s.Close(t.Context()))

	require.NoError(t, os.WriteFile(path+acceptSuffix, nil, 0o600))
	require.NoError(t, damageAtOpen(t, path))
	require.NoFileExists(t, path+markerSuffix)
}

// scrubPass runs one pass, and calls between after each step but the last.
func scrubPass(s *Store, between func()) (steps int, err error) {
	for {
		checked, complete, err := s.Scrub()
		if complete || err != nil {
			return steps, err
		}
		if checked > 0 {
			steps++
			between()
		}
	}
}

func TestTheScrubFollowsWritesAndFindsDamage(t *testing.T) {
	t.Parallel()
	random, opts := newRand(t), testOptions()
	opts.NoSync = true
	for _, text := range []string{"value 7 ", "value 399 ", "lease value"} {
		path := filepath.Join(t.TempDir(), "db")
		s := open(t, path, opts)
		var last int64
		var droppable []mvcc.Drop
		write := func(puts, drops int) {
			b := Batch{Index: s.Durable() + 1, Term: 1}
			for range drops {
				at := random.IntN(len(droppable))
				b.Drop, droppable = append(b.Drop, droppable[at]), append(droppable[:at], droppable[at+1:]...)
			}
			for range puts {
				last++
				b.Writes = append(b.Writes, putAt(rev(last+1, 0), "k", fmt.Sprintf("value %d %s", last, strings.Repeat("v", 5000))))
				if last%2 == 0 {
					droppable = append(droppable, mvcc.Drop{Rev: rev(last+1, 0)})
				}
			}
			b.Put(schema.Lease, []byte("id"), fmt.Append(nil, "lease value", last))
			require.NoError(t, s.Apply(b))
			require.NoError(t, s.Flush(t.Context()))
		}
		write(400, 0)
		before := s.Verified()
		steps, err := scrubPass(s, func() {
			require.Equal(t, 1, s.OpenReads(), "only the Store's own transaction is open")
			write(60, 20) // more than a step reads
		})
		require.NoError(t, err)
		require.Greater(t, steps, 3)
		require.True(t, s.Verified().After(before))

		changeText(t, path, text)
		before = s.Verified()
		_, err = scrubPass(s, func() {})
		require.ErrorIs(t, err, errChanged, text)
		require.ErrorIs(t, s.Damage(), ErrCorrupt)
		require.Equal(t, before, s.Verified())
	}
}

// Garbage from a pass would keep an idle process from returning its memory. The test is not parallel,
// because it measures the allocations of the whole process.
func TestTheScrubReusesItsBuffer(t *testing.T) {
	const values, valueBytes = 1000, 10_000
	opts := testOptions()
	opts.NoSync = true
	s := open(t, filepath.Join(t.TempDir(), "db"), opts)
	b := Batch{Index: 1, Term: 1}
	for i := range int64(values) {
		b.Writes = append(b.Writes, putAt(rev(i+2, 0), "k", strings.Repeat("v", valueBytes)))
	}
	require.NoError(t, s.Apply(b))
	require.NoError(t, s.Flush(t.Context()))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := scrubPass(s, func() {})
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(values*valueBytes/2))
}
