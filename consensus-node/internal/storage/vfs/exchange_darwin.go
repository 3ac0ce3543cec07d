package vfs

import "golang.org/x/sys/unix"

// Exchange atomically swaps two paths on one file system. Some file systems, such as NFS, cannot do that.
func Exchange(a, b string) error {
	return pathError("exchange", a, unix.RenamexNp(a, b, unix.RENAME_SWAP))
}
