package app

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/memory"
)

// The log leaves room for all else in a process whose memory is limited.
func TestTheLogKeepsToTheMemoryLimit(t *testing.T) {
	for limit, want := range map[int64]uint64{math.MaxInt64: 0, 1280 << 20: 80 << 20, 64 << 30: 256 << 20, 1 << 20: 2 << 20} {
		require.Equal(t, want, logBytesMax(memory.NewBudget(limit)), limit)
	}
}
