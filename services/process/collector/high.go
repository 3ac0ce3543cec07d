package collector

import (
	"errors"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// withHigh lowers the result of hard to cgroup v2's memory.high, which is systemd's MemoryHigh. The kernel
// does not kill a process above it, but throttles it until it misses its timeouts.
func withHigh(hard memlimit.Provider, root fs.FS) memlimit.Provider {
	return func() (uint64, error) {
		limit, err := hard()
		high := lowestHigh(root)
		if high < math.MaxUint64 && (errors.Is(err, memlimit.ErrNoLimit) || err == nil && high < limit) {
			return high, nil
		}
		return limit, err
	}
}

// lowestHigh returns the lowest memory.high of the process's cgroup and its ancestors, or math.MaxUint64.
func lowestHigh(root fs.FS) uint64 {
	const mount = "sys/fs/cgroup"
	lowest := uint64(math.MaxUint64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // reading the hard limit reports this error
	for line := range strings.Lines(string(groups)) {
		group, unified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		for dir := path.Join(mount, group); unified && strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			text, _ := fs.ReadFile(root, path.Join(dir, "memory.high")) // the root cgroup has none
			if high, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				lowest = min(lowest, high)
			}
		}
	}
	return lowest
}
