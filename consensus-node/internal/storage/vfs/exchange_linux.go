package vfs

import "golang.org/x/sys/unix"

// Exchange atomically swaps two paths on one file system. Some file systems, such as NFS, cannot do that.
func Exchange(a, b string) error {
	return pathError("exchange", a, unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE))
}
