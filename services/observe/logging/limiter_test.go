package logging

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestLimiterIsBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l := Limiter{Interval: time.Minute}
		for i := range 1000 {
			require.Equal(t, i < 256, l.Allow(strconv.Itoa(i)), i)
		}
		require.Len(t, l.loggedAt, 256)
		time.Sleep(time.Minute - time.Second)
		require.False(t, l.Allow("0"))
		require.False(t, l.Allow("new"))
		time.Sleep(time.Second)
		require.True(t, l.Allow("0"))
		require.True(t, l.Allow("new"), "old keys make room")
		require.False(t, l.Allow("0"))
	})
}

func TestAnotherKeyWaitsOnlyForTheWindow(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l := Limiter{Interval: time.Minute, Keys: 1, Window: 10 * time.Second}
		for i, step := range []struct {
			afterS  time.Duration
			key     string
			allowed bool
		}{{0, "a", true}, {9, "b", false}, {1, "a", false}, {0, "b", true}, {10, "a", true}, {59, "a", false}, {1, "a", true}} {
			time.Sleep(step.afterS * time.Second)
			require.Equal(t, step.allowed, l.Allow(step.key), i)
		}
	})
}
