package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPinsRefuseChangesInAReplacedDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	db, temp := filepath.Join(dir, "db"), filepath.Join(dir, "temp")
	fill := func() {
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(db, nil, 0o600))
		require.NoError(t, os.WriteFile(temp, nil, 0o600))
	}
	fill()
	pins := &Pins{}
	pins.Add(dir, db, filepath.Join(dir, "missing"))
	require.NoError(t, pins.Rename(temp, db))
	require.NoError(t, pins.Check(), "the pin follows its owner's rename")

	require.NoError(t, os.Rename(dir, dir+".old"))
	fill()
	fsys := pins.Guard(OS{})
	_, created := fsys.Create(filepath.Join(dir, "new"))
	_, opened := fsys.Open(db)
	_, locked := fsys.Lock(filepath.Join(dir, "lock"))
	for _, err := range []error{
		created, opened, locked, fsys.MkdirAll(filepath.Join(dir, "sub")), fsys.SyncDir(dir),
		fsys.Rename(temp, db), fsys.Remove(db), pins.Rename(temp, db), pins.Remove(db),
	} {
		require.ErrorIs(t, err, ErrReplaced)
	}
	names, err := fsys.List(dir)
	require.NoError(t, err)
	require.Equal(t, []string{"db", "temp"}, names)
}
