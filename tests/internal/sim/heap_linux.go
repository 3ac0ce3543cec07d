package sim

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// useHugePages asks the kernel to back the heap with huge pages, which saves page faults and misses of the TLB.
// The advice stays with the addresses after the slice has been collected, and later allocations reuse them.
func useHugePages() {
	const heapBytes = 1 << 30
	_ = unix.Madvise(make([]byte, heapBytes), unix.MADV_HUGEPAGE) // not every kernel has them
	runtime.GC()
}
