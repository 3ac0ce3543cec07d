package boltfile_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/boltfile"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const bucket = "rows"

// build returns a database that a Builder has written, with a row for each value. Long keys make its tree high.
func build(t *testing.T, keyBytes int, values [][]byte) (db *bbolt.DB, keys [][]byte) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "db"))
	require.NoError(t, err)
	defer file.Close()
	b := boltfile.NewBuilder(file, 0.9)
	for i, value := range values {
		keys = append(keys, binary.BigEndian.AppendUint32(make([]byte, keyBytes-4), uint32(i)))
		require.NoError(t, b.Add(keys[i], value))
	}
	require.NoError(t, b.Finish(bucket))
	db, err = bbolt.Open(file.Name(), 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db, keys
}

// requireRows checks the database with bbolt's check and with Check, and compares its rows.
func requireRows(t *testing.T, db *bbolt.DB, keys, values [][]byte) {
	t.Helper()
	file, err := os.Open(db.Path())
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			require.NoError(t, err)
		}
		for i, key := range keys {
			require.True(t, bytes.Equal(values[i], tx.Bucket([]byte(bucket)).Get(key)), "row %d of %d", i, len(keys))
		}
		rows := 0
		_, err := boltfile.Check(file, tx, func(string, []byte, []byte) error { rows++; return nil })
		require.Equal(t, len(keys), rows)
		return err
	}))
}

// The counts end each of up to four levels at every position in a page.
func TestBboltReadsAndChangesABuiltDatabase(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	page := os.Getpagesize()
	for count := range 100 {
		values := make([][]byte, count)
		for i := range values {
			size := []int{0, random.IntN(page / 8), random.IntN(3 * page)}[random.IntN(3)]
			values[i] = bytes.Repeat([]byte{byte(i + 1)}, size)
		}
		db, keys := build(t, page/4, values)
		require.Zero(t, db.Stats().FreePageN)
		requireRows(t, db, keys, values)
		for len(keys) > 0 {
			left := max(0, len(keys)-1-random.IntN(8))
			require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
				for _, key := range keys[left:] {
					require.NoError(t, tx.Bucket([]byte(bucket)).Delete(key))
				}
				return nil
			}))
			keys = keys[:left]
		}
		requireRows(t, db, nil, nil)
	}
}

func TestABuiltDatabaseIsAsSmallAsBboltsOwn(t *testing.T) {
	for _, size := range []int{10, 300, 1000, 1500, 2100, 5000, 300_000} {
		values := make([][]byte, min(5000, 3_000_000/size))
		for i := range values {
			values[i] = bytes.Repeat([]byte{byte(i)}, size)
		}
		db, keys := build(t, 17, values)
		requireRows(t, db, keys, values)
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
			inserted, err := tx.CreateBucket([]byte("inserted"))
			require.NoError(t, err)
			inserted.FillPercent = 0.9
			return tx.Bucket([]byte(bucket)).ForEach(inserted.Put)
		}))
		require.NoError(t, db.View(func(tx *bbolt.Tx) error {
			built, inserted := tx.Bucket([]byte(bucket)).Stats(), tx.Bucket([]byte("inserted")).Stats()
			require.LessOrEqual(t, built.LeafAlloc, inserted.LeafAlloc+2*os.Getpagesize(), "values of %d bytes", size)
			return nil
		}))
	}
}

// fullDisk fails all writes beyond the meta pages.
type fullDisk struct{}

func (fullDisk) WriteAt(p []byte, offset int64) (int, error) {
	if offset >= 2*int64(os.Getpagesize()) {
		return 0, syscall.ENOSPC
	}
	return len(p), nil
}

func TestABuilderReportsAFailedWrite(t *testing.T) {
	b := boltfile.NewBuilder(fullDisk{}, 0.9)
	require.NoError(t, b.Add([]byte("key"), nil))
	require.ErrorIs(t, b.Finish(bucket), syscall.ENOSPC)
}
