package robustness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// loopVolume is an ext4 file system in a file.
type loopVolume struct{ image, dir string }

func newLoopVolume(t *testing.T) loopVolume {
	t.Helper()
	v := loopVolume{image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	output, err := exec.Command("mkfs.ext4", "-q", v.image, "2G").CombinedOutput()
	if err == nil {
		output, err = v.mount()
	}
	need.That(t, err == nil, "a loop-mounted volume needs root and mkfs.ext4: %v: %s", err, output)
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(v.dir, unix.MNT_DETACH)) })
	return v
}

func (v loopVolume) mount() ([]byte, error) {
	return exec.Command("mount", "-o", "loop", v.image, v.dir).CombinedOutput()
}

// cutPower stops the file system without writing its cached data or its journal. Unlike a real loss of power, it
// leaves the processes running, and ext4 can report success for a sync that overlaps the call and is lost.
func (v loopVolume) cutPower(t *testing.T) {
	t.Helper()
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	dir, err := os.Open(v.dir)
	require.NoError(t, err)
	defer dir.Close()
	var own, parent unix.Stat_t
	require.NoError(t, unix.Fstat(int(dir.Fd()), &own))
	require.NoError(t, unix.Stat(filepath.Dir(v.dir), &parent))
	require.NotEqual(t, parent.Dev, own.Dev, "the volume is not mounted, so this would stop the host's file system")
	require.NoError(t, unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, noLogFlush))
}

// remount drops the cache and recovers the journal, as a boot does.
func (v loopVolume) remount(t *testing.T) {
	t.Helper()
	require.Eventually(t, func() bool { return unix.Unmount(v.dir, 0) == nil }, recoverTimeout, pollPause)
	// Another mount namespace, such as that of a starting container, can keep the stopped file system of this
	// image alive, and mounting the same file would return that.
	output, err := exec.Command("cp", "--sparse=always", v.image, v.image+".copy").CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.NoError(t, os.Rename(v.image+".copy", v.image))
	output, err = v.mount()
	require.NoError(t, err, "%s", output)
	require.NoError(t, os.WriteFile(filepath.Join(v.dir, "works"), nil, 0o600))
}
