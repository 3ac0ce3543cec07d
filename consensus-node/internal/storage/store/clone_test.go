package store

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func snapshotOf(t *testing.T, s *Store) *DBSnapshot {
	t.Helper()
	snapshot, err := s.DBSnapshot(t.Context())
	require.NoError(t, err)
	t.Cleanup(snapshot.Close)
	return snapshot
}

func TestACloneChangesAlone(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "db"), testOptions())
	require.NoError(t, s.Apply(crashEntry(1)))
	clone, err := s.Clone(t.Context(), snapshotOf(t, s))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, clone.Close(context.Background())) })
	require.NoFileExists(t, s.path+cloneSuffix)

	require.NoError(t, clone.Apply(crashEntry(2)))
	changed := snapshotOf(t, clone)
	require.EqualValues(t, 2, changed.Index)
	require.NoError(t, changed.Verify(t.Context()))
	require.EqualValues(t, 1, snapshotOf(t, s).Index)
}

func TestAnInterruptedCloneLeavesNoFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	require.NoError(t, os.WriteFile(path+cloneSuffix, []byte("left by a crash"), 0o600))
	s := open(t, path, testOptions())
	require.NoFileExists(t, path+cloneSuffix)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Clone(ctx, snapshotOf(t, s))
	require.ErrorIs(t, err, context.Canceled)
	require.NoFileExists(t, path+cloneSuffix)
}
