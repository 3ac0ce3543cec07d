package main

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestSlowResponsesDoNotLowerAnOpenLoopsRate(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var rate, calls atomic.Int64
		rate.Store(500)
		require.NoError(t, openLoop(ctx, &rate, func(*rand.Rand, time.Time) call {
			return func(context.Context) error {
				time.Sleep(time.Second)
				calls.Add(1)
				return nil
			}
		}))
		require.InEpsilon(t, 5000, calls.Load(), 0.05)
	})
}

func TestTheHighestRateSurvivesOneStall(t *testing.T) {
	highest, err := highestRate(1000, func(rate int64) (time.Duration, error) {
		if rate == 1250 || rate > 2000 {
			return latencyLimit, nil
		}
		return time.Millisecond, nil
	})
	require.NoError(t, err)
	require.EqualValues(t, 1952, highest)
}
