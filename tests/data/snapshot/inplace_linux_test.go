package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

func TestInPlaceOnAMountPointOfAnotherUser(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := syscall.Mount("holdfast-test", dir, "tmpfs", 0, "mode=0700,size=256m")
	need.That(t, err == nil, "mounting a volume needs root: %v", err)
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	c := framework.Etcd(t, framework.Options{Args: walOnly})
	write(t, c, true)
	want := stateOf(t, c, c.Endpoints()[0])
	kill(t, c, "s1")
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(c.Data, "s1"))))
	const owner = 4242
	for _, path := range contents(t, dir) {
		require.NoError(t, os.Chown(path, owner, owner))
	}

	leaveFree := func(bytes uint64) {
		var volume syscall.Statfs_t
		require.NoError(t, syscall.Statfs(dir, &volume))
		used := (volume.Blocks - volume.Bfree) * uint64(volume.Bsize)
		require.NoError(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprint("size=", used+bytes)))
	}
	leaveFree(10 << 20)
	before := fingerprint(t, dir)
	refusedInPlace(t, dir, "MiB of free space")
	require.Equal(t, before, fingerprint(t, dir))

	leaveFree(100 << 20)
	must(t, "holdfast", inPlace(dir)...)
	for _, path := range contents(t, dir) {
		var info syscall.Stat_t
		require.NoError(t, syscall.Stat(path, &info))
		require.EqualValues(t, owner, info.Uid, path)
	}
	use(t, c, "s1", "holdfast", dir)
	c.Start(t, "s1")
	require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
	asRoot(t, c, "put key value")
}
