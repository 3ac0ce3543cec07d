package clock_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	backoff := clock.Backoff{First: 10, Max: 200}
	for retries, want := range map[int]time.Duration{-1: 10, 0: 10, 1: 20, 4: 160, 5: 200, 63: 200, 64: 200, math.MaxInt: 200} {
		require.Equal(t, want, backoff.Delay(retries), retries)
	}
}

func TestJitterOnlyLengthensADelay(t *testing.T) {
	backoff, seen := clock.Backoff{First: time.Second, Max: 2 * time.Second, Jitter: 0.5}, map[time.Duration]bool{}
	for range 100 {
		delay := backoff.Delay(9)
		require.GreaterOrEqual(t, delay, 2*time.Second)
		require.LessOrEqual(t, delay, 3*time.Second)
		seen[delay] = true
	}
	require.Greater(t, len(seen), 1)
}
