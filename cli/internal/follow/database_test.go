package follow_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func TestOnlyDamageIsReportedAsDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		keys, err := tx.CreateBucket([]byte(schema.Key))
		require.NoError(t, err)
		return keys.Put([]byte("key"), make([]byte, 10_000))
	}))
	require.NoError(t, db.Close())
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer file.Close()
	forEachRow := func(fn func()) error {
		return follow.ViewDatabase(file, func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte(schema.Key)).ForEach(func(_, _ []byte) error { fn(); return nil })
		})
	}
	require.PanicsWithValue(t, "a bug", func() { _ = forEachRow(func() { panic("a bug") }) })

	info, err := file.Stat()
	require.NoError(t, err)
	metaBytes := 2 * os.Getpagesize()
	_, err = file.WriteAt(bytes.Repeat([]byte{0xff}, int(info.Size())-metaBytes), int64(metaBytes))
	require.NoError(t, err)
	require.ErrorContains(t, forEachRow(func() {}), "the snapshot's database is damaged")
}
