package standalone

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVolumeAtTheWorkingDirectoryWinsOverAnEmptyOne(t *testing.T) {
	root := t.TempDir()
	workDir := filepath.Join(root, imageWorkDir)
	inWorkDir, inRoot := filepath.Join(workDir, "tmp/etcd"), filepath.Join(root, "tmp/etcd")
	require.NoError(t, os.MkdirAll(workDir, 0o700))
	require.NoError(t, os.Mkdir(filepath.Dir(inRoot), 0o700))
	choose := func(mountPoint string) string {
		mounts := "overlay / overlay rw 0 0\n/dev/sda1 " + mountPoint + " ext4 rw 0 0\n"
		chosen, _ := chooseAmong([]string{inWorkDir, inRoot}, onVolume(workDir, isMounted(imageWorkDir, mounts)))
		return chosen
	}
	require.Equal(t, inWorkDir, choose("/var/lib/etcd"))
	require.Equal(t, inWorkDir, choose("/var/lib"))
	require.Equal(t, inRoot, choose("/tmp"))
	require.Equal(t, inRoot, choose("/var/lib/et"))

	require.NoError(t, os.MkdirAll(filepath.Join(inRoot, "member"), 0o700))
	require.Equal(t, inRoot, choose("/var/lib/etcd"))
}
