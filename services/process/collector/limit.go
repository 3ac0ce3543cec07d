package collector

import "runtime/debug"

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
