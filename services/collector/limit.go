package collector

import (
	"math"
	"runtime/debug"
)

// limitPercent is the share of a cgroup's memory limit that the Go runtime may use. The rest is for the program's
// code, kernel buffers and the page cache.
const limitPercent = 85

// followCgroup sets the runtime's memory limit from the cgroup's, unless that is 0.
func followCgroup(limit uint64) {
	if limit > 0 {
		debug.SetMemoryLimit(int64(limit / 100 * limitPercent))
	}
}

// limitShare is the fraction of the memory limit that heap headroom may use.
const limitShare = 8

// ReadBudget returns how many bytes a service may use for large reads at a time: an eighth of the process's
// memory limit, between 40 MiB and 1 GiB, or 160 MiB if there is no limit.
//
// Deprecated: Use fair.Budget, which all work of a process shares.
func ReadBudget() int64 {
	limit := debug.SetMemoryLimit(-1)
	if limit == math.MaxInt64 {
		return 160 << 20
	}
	return min(max(limit/limitShare, 40<<20), 1<<30)
}
