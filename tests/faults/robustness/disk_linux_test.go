package robustness

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// diskBytes is room for what a member writes in a few minutes. etcd preallocates two log segments of 64 MB.
const diskBytes = "512m"

// disk is a small file system that holds one member's data.
type disk struct {
	of, dir string // the member's name, and where it is mounted
}

// mountDisk returns a new disk, or nil if it cannot be mounted.
func mountDisk(t *testing.T, dir string) *disk {
	t.Helper()
	if err := mountVolume(t, dir, diskBytes); err != nil {
		skipFault(t, "full-disk", err.Error())
		return nil
	}
	return &disk{of: filepath.Base(dir), dir: dir}
}

func mountVolume(t *testing.T, dir, size string) error {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	if err := unix.Mount("holdfast-test", dir, "tmpfs", 0, "mode=0700,size="+size); err != nil {
		return fmt.Errorf("mounting a tmpfs needs root: %w", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return nil
}

func (d *disk) filler() string { return filepath.Join(d.dir, "filler") }

// fill takes all the room that is left, and gives it back one page at a time if nothing else is asked for.
func (d *disk) fill(t *testing.T) {
	t.Helper()
	f, err := os.OpenFile(d.filler(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer f.Close()
	for _, chunk := range []int{1 << 20, 4 << 10} {
		for zeros := make([]byte, chunk); ; {
			if _, err := f.Write(zeros); err != nil {
				require.ErrorIs(t, err, syscall.ENOSPC, "%v", err)
				break
			}
		}
	}
}

// free gives the room back.
func (d *disk) free(t *testing.T) {
	t.Helper()
	require.NoError(t, os.Remove(d.filler()))
}
