package fit

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/memory"
)

func TestNowCountsTheLiveHeap(t *testing.T) {
	const limit = 128 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	memory := memory.NewBudget(limit)
	live := make([]byte, limit/2)
	runtime.GC()
	left := limit - usedBytes()

	require.NoError(t, Now(memory, left+excessMax/2))
	require.ErrorContains(t, Now(memory, left+2*excessMax), "retry later")
	runtime.KeepAlive(live)
	require.NoError(t, Now(memory, Largest(memory)), "garbage does not count")
	require.ErrorContains(t, Now(memory, Largest(memory)+1), "memory limit: request less data")
}
