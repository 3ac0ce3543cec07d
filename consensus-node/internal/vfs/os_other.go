//go:build unix && !linux

package vfs

import (
	"math"
	"os"
)

func preallocate(f *os.File, have, size int64) error { return writeZeros(f, have, size) }

// datasync is the full sync: os.File.Sync asks the drive to empty its cache too where fsync alone does not (F_FULLFSYNC).
func datasync(f *os.File) error { return f.Sync() }

// Usage implements Measured. On this system it reports an unlimited volume.
func (OS) Usage(string) (Usage, error) {
	return Usage{FreeBytes: math.MaxInt64, TotalBytes: math.MaxInt64}, nil
}
