package store

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

const mapStart = 1 << 30

// unfetched reads rows in order, and returns the indexes of those whose regions had not been requested.
func unfetched(t *testing.T, rows, rowBytes uintptr, offset func(i uintptr) uintptr) (missed []uintptr) {
	t.Helper()
	var p prefetcher
	requested := map[uintptr]bool{}
	for i := range rows {
		address := mapStart + offset(i)
		p.next(address, rowBytes, func(start uintptr) {
			require.False(t, requested[start/regionBytes], "a region is requested twice")
			require.LessOrEqual(t, start+regionBytes, address+rowBytes+2<<20, "too far ahead")
			requested[start/regionBytes] = true
		})
		if !requested[address/regionBytes] || !requested[(address+rowBytes)/regionBytes] {
			missed = append(missed, i)
		}
	}
	return missed
}

func TestPrefetchPrecedesASequence(t *testing.T) {
	for _, rowBytes := range []uintptr{100, 1000, 60_000, 300_000} {
		step := rowBytes + 300
		for _, i := range unfetched(t, 100<<20/step, rowBytes, func(i uintptr) uintptr { return i * step }) {
			require.Less(t, i*step, uintptr(prefetchStepBytes), "row %d of %d bytes", i, rowBytes)
		}
	}
}

func TestPrefetchFollowsConcurrentWriters(t *testing.T) {
	const rows, rowBytes, writers, driftRows = 20_000, 5000, 64, 2000
	lead := rand.New(rand.NewPCG(testutil.Seed(t), 0)).Perm(driftRows)
	missed := unfetched(t, rows, rowBytes, func(i uintptr) uintptr {
		return (i + uintptr(lead[i%writers])) * rowBytes
	})
	require.Less(t, len(missed), rows/50)
}

func TestPrefetchIgnoresScatteredLookups(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	scattered := func(uintptr) uintptr { return uintptr(random.IntN(1 << 30)) }
	require.Len(t, unfetched(t, 10_000, 1000, scattered), 10_000)
	oneKey := func(uintptr) uintptr { return 0 }
	require.Len(t, unfetched(t, 1000, 1<<20, oneKey), 1000)
}
