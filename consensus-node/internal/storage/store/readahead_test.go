package store

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testseed"
)

func TestReadaheadPrecedesARun(t *testing.T) {
	const start, rowBytes, rows = 1 << 30, 1000, 20_000
	var r runDetector
	var requested uintptr
	for i := range uintptr(rows) {
		address := start + i*(rowBytes+300)
		if address-start > 3*readaheadStepBytes {
			require.Greater(t, requested, address+rowBytes, "row %d", i)
		}
		if from, to := r.next(address, rowBytes); from != to {
			require.True(t, requested == 0 || from == requested, "nothing is skipped or requested twice")
			requested = to
			require.LessOrEqual(t, to-address, rowBytes+min(address-start, readaheadBytesMax))
		}
	}
}

func TestReadaheadIgnoresScatteredLookups(t *testing.T) {
	var r runDetector
	random := rand.New(rand.NewPCG(testseed.For(t), 0))
	for range 10_000 {
		from, to := r.next(1<<30+uintptr(random.IntN(1<<30)), 1000)
		require.Equal(t, from, to)
	}
	for range 1000 { // one key again and again
		from, to := r.next(1<<30, 1<<20)
		require.Equal(t, from, to)
	}
}
