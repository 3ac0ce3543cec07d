package collector

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLimitFollowsTheCgroup(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for name, tc := range map[string]struct {
		cgroup uint64
		limit  int64
	}{
		"no limit": {limit: math.MaxInt64},
		"small":    {cgroup: 200 << 20, limit: 170 << 20},
		"medium":   {cgroup: 1600 << 20, limit: 1360 << 20},
		"large":    {cgroup: 100 << 30, limit: 85 << 30},
	} {
		debug.SetMemoryLimit(math.MaxInt64)
		followCgroup(tc.cgroup)
		require.Equal(t, tc.limit, debug.SetMemoryLimit(-1), name)
	}
}
