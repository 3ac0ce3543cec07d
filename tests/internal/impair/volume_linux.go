package impair

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// MountVolume creates dir and mounts a new Volume of 8 GiB on it, whose sparse image is the file dir.img. It needs
// root and mkfs.ext4. The caller closes the Volume, and then removes both.
func MountVolume(ctx context.Context, dir string) (*Volume, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	image := dir + ".img"
	for _, command := range [][]string{
		// Otherwise the kernel would initialize the file system in the background, which counts as writes.
		{"mkfs.ext4", "-q", "-b", "4096", "-N", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "8G"},
		{"mount", "-o", "loop", image, dir},
	} {
		// A mount that is killed could still take effect.
		output, err := exec.CommandContext(context.WithoutCancel(ctx), command[0], command[1:]...).CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("a loop-mounted volume needs root and mkfs.ext4: %s: %w: %s", command[0], err, output)
		}
	}
	v := &Volume{dir: dir}
	var root unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &root), os.Chmod(dir, 0o700)); err != nil {
		return nil, errors.Join(err, v.Close())
	}
	v.stat = fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(root.Dev), unix.Minor(root.Dev))
	return v, nil
}

// Writes returns the device's counters. Only the difference between two calls has a meaning.
func (v *Volume) Writes() (Writes, error) {
	stat, err := os.ReadFile(v.stat)
	if err != nil {
		return Writes{}, err
	}
	return parseWrites(string(stat))
}

// Sync writes out everything that the file system has cached.
func (v *Volume) Sync() error {
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}

// Close unmounts the Volume. The kernel frees the loop device once no process has a file open on it.
func (v *Volume) Close() error {
	if err := unix.Unmount(v.dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", v.dir, err)
	}
	return nil
}
