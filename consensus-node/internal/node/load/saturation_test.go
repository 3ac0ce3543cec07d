package load

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMeter(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var times atomic.Pointer[Times]
		var polls atomic.Int64
		times.Store(&Times{BusyS: 1000, IdleS: 5})
		m := NewMeter(func() Times { polls.Add(1); return *times.Load() })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = m.Run(ctx) }()
		after := func(busyS, idleS float64) bool {
			m.Saturated()
			synctest.Wait()
			m.Saturated()
			times.Store(&Times{times.Load().BusyS + busyS, times.Load().IdleS + idleS})
			synctest.Sleep(checkInterval)
			return m.Saturated()
		}
		time.Sleep(time.Hour)
		require.Zero(t, polls.Load(), "nobody has asked")
		require.False(t, after(85, 15), "what was before anybody asked does not count")
		require.False(t, after(0, 0), "a system that does not count")
		require.True(t, after(95, 5))
		for range 2 {
			require.True(t, after(80, 20), "in between it stays")
			for range saturation.spareSamples - 1 {
				require.True(t, after(70, 30), "a moment's rest")
			}
		}
		require.False(t, after(70, 30))
		require.False(t, after(80, 20), "in between it stays")
		require.True(t, after(100, 0))

		before := polls.Load()
		times.Store(&Times{times.Load().BusyS + 100, times.Load().IdleS})
		time.Sleep(time.Hour)
		require.Equal(t, before+1, polls.Load(), "it stops looking")
		require.False(t, m.Saturated(), "and forgets")
	})
}
