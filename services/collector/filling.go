package collector

import (
	"math"
	"runtime"
	"runtime/debug"
)

// fillingMin and fillingMax limit the size, in bytes, that Filling prepares for. A smaller load does not
// justify the collection that Filling forces, and the operating system may refuse a larger allocation.
const (
	fillingMin = 32 << 20
	fillingMax = 1 << 30
)

// Filling prepares the heap for a bulk load of about the given number of long-lived bytes, such as
// the data read at startup. Call done when the load has finished.
//
// Until then, a ballast that is never touched, and so uses no physical memory, defers collections
// that would repeatedly scan the growing heap and free nothing. New allocations also use huge pages
// where available, because faulting in small pages takes as long as reading the data. Filling does
// nothing if a memory limit (GOMEMLIMIT) is set.
//
// Deprecated: Holdfast no longer calls Filling. It depends on where the Go allocator places memory,
// for a gain that comes once per start.
func Filling(bytes int64) (done func()) {
	if bytes < fillingMin || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return func() {}
	}
	bytes = min(bytes, fillingMax)
	// Go allocates from the lowest free addresses, so it reuses the pages of headroom once they are
	// freed.
	headroom, ballast := make([]byte, bytes), make([]byte, min(2*bytes, fillingMax))
	small := inHugePages(headroom)
	headroom = nil //nolint:wastedassign,ineffassign // lets the collection below free it
	runtime.GC()
	return func() {
		small()
		runtime.KeepAlive(ballast)
	}
}
