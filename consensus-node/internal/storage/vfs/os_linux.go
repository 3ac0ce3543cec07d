package vfs

import (
	"cmp"
	"errors"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// preallocate reserves blocks with fallocate. It falls back to writing zeros where that is not
// supported, such as tmpfs on old kernels and some network file systems.
func preallocate(f *os.File, have, size int64) error {
	err := retryInterrupted(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return writeZeros(f, have, size)
	}
	return err
}

// datasync calls fdatasync. It retries only after EINTR, which the kernel returns before it has
// waited for any page.
func datasync(f *os.File) error {
	return retryInterrupted(func() error { return unix.Fdatasync(int(f.Fd())) })
}

// Usage implements Measured.
func (OS) Usage(dir string) (Usage, error) {
	var st unix.Statfs_t
	if err := retryInterrupted(func() error { return host.Current().Statfs(dir, &st) }); err != nil {
		return Usage{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if st.Blocks == 0 { // some FUSE and network file systems report no size
		return Usage{FreeBytes: math.MaxInt64, TotalBytes: math.MaxInt64}, nil
	}
	return Usage{FreeBytes: freeBytes(&st), TotalBytes: blockBytes(&st, st.Blocks)}, nil
}

func freeBytes(st *unix.Statfs_t) int64 { return blockBytes(st, st.Bavail) }

// blockBytes converts a block count to bytes. Counts are in fragments (Frsize), which may differ
// from the preferred I/O size (Bsize).
func blockBytes(st *unix.Statfs_t, blocks uint64) int64 {
	unit := max(cmp.Or(st.Frsize, st.Bsize), 1)
	return int64(min(blocks, math.MaxInt64/uint64(unit))) * unit
}
