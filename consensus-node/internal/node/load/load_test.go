package load

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoad(t *testing.T) {
	l := ownUsage
	for _, used := range []float64{0.9, 0.5, 0.9, 0.84} {
		require.False(t, l.sample(used), "a burst is not a load")
	}
	require.False(t, l.sample(0.9))
	require.True(t, l.sample(0.99))
	require.True(t, l.busy)
	// Its reads go elsewhere now, and it must not take them back for being idle a moment.
	for range 3 {
		for range l.spareSamples - 1 {
			require.False(t, l.sample(0.2))
		}
		require.False(t, l.sample(0.6))
	}
	for range l.spareSamples - 1 {
		require.False(t, l.sample(0.2))
	}
	require.True(t, l.sample(0.1))
	require.False(t, l.busy)
}
