package store

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// fillDisk makes the store's writes fail with ENOSPC until free is called. The file must have enough
// free pages for them.
func fillDisk(t *testing.T, s *Store) (free func()) {
	t.Helper()
	fd := int(s.currentFile().handle.Fd())
	saved, err := syscall.Dup(fd)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, syscall.Close(saved)) })
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	require.NoError(t, err)
	defer full.Close()
	require.NoError(t, syscall.Dup3(int(full.Fd()), fd, syscall.O_CLOEXEC))
	return func() { require.NoError(t, syscall.Dup3(saved, fd, syscall.O_CLOEXEC)) }
}

func storeWithFreePages(t *testing.T) *Store {
	t.Helper()
	path := writeDamaged(t, large(t))
	s := open(t, path, testOptions())
	drops := Batch{Index: 2001, Term: 1}
	for main := int64(1200); main < 1800; main++ {
		drops.Drop = append(drops.Drop, mvcc.Drop{Rev: rev(main, 0)})
	}
	require.NoError(t, s.Apply(drops))
	require.NoError(t, s.Flush(t.Context()))
	require.NoError(t, s.Close(t.Context())) // freed pages are reused only by later commits
	return open(t, path, testOptions())
}

func TestACommitWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	s := storeWithFreePages(t)
	free := fillDisk(t, s)
	require.NoError(t, s.Apply(Batch{Index: 2002, Term: 1, Writes: []mvcc.Write{putAt(rev(3000, 0), "new", "value")}}))
	require.ErrorIs(t, s.Flush(t.Context()), ErrDiskFull)
	require.True(t, s.DiskFull())
	require.EqualValues(t, 2001, s.Durable())
	kv, err := reader(t, s).Value(rev(3000, 0))
	require.NoError(t, err)
	require.Equal(t, "value", string(kv.GetValue()))

	free()
	require.Eventually(t, func() bool { return s.Durable() == 2002 }, waitTime, waitTick)
	require.False(t, s.DiskFull())
	require.NoError(t, s.verifyCurrent(t.Context()))
}

func TestCloseDoesNotWaitForDiskSpace(t *testing.T) {
	t.Parallel()
	s := storeWithFreePages(t)
	fillDisk(t, s)
	require.NoError(t, s.Apply(Batch{Index: 2002, Term: 1, Writes: []mvcc.Write{putAt(rev(3000, 0), "new", "value")}}))
	require.ErrorIs(t, s.Close(t.Context()), syscall.ENOSPC)
}
