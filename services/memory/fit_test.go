package memory

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNowCountsTheLiveHeap(t *testing.T) {
	const limit = 128 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	memory := NewBudget(limit)
	live := make([]byte, limit/2)
	runtime.GC()
	left := limit - usedBytes()

	require.NoError(t, FitsNow(memory, left+excessMax/2))
	require.ErrorContains(t, FitsNow(memory, left+2*excessMax), "retry later")
	runtime.KeepAlive(live)
	require.NoError(t, FitsNow(memory, LargestCall(memory)), "garbage does not count")
	require.ErrorContains(t, FitsNow(memory, LargestCall(memory)+1), "memory limit: request less data")
}
