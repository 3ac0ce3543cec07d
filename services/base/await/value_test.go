package await_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/await"
)

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestEachStoreWakesTheWatchers(t *testing.T) {
	var v await.Value[string]
	require.Empty(t, v.Load())
	for _, next := range []string{"a", "a", "b"} {
		before, replaced := v.Watch()
		require.Equal(t, v.Load(), before)
		require.False(t, closed(replaced))
		v.Store(next)
		require.True(t, closed(replaced))
		require.Equal(t, next, v.Load())
	}
}

func TestNoWatcherMissesTheLastValue(t *testing.T) {
	const last = 1000
	var v await.Value[int]
	var watchers sync.WaitGroup
	for range 4 {
		watchers.Go(func() {
			_, found := await.Until(t.Context(), v.Watch, func(n int) bool { return n == last })
			assert.True(t, found)
		})
	}
	for n := range last {
		v.Store(n + 1)
	}
	watchers.Wait()
}
