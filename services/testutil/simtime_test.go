package testutil

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With synctest.Test and -race, this crashes the test binary.
func TestTimersThatFireTogether(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Simulate(t, func(t *testing.T) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20_000 {
					<-time.After(0)
				}
			})
		}
		all.Wait()
		require.Equal(t, 1, runtime.GOMAXPROCS(0))
	})
	require.Equal(t, before, runtime.GOMAXPROCS(0))
}
