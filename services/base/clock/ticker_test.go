package clock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// Tickers that were made at different moments wake the process together. When in its period the first one is made is chance outside of
// the test, so it is made at each of several moments.
func TestTickersTickTogether(t *testing.T) {
	const short, long = 50 * time.Millisecond, 100 * time.Millisecond
	testutil.Simulate(t, func(t *testing.T) {
		for range 10 {
			ticksTogether(t, short, long)
			time.Sleep(7 * time.Millisecond)
		}
	})
}

func ticksTogether(t *testing.T, short, long time.Duration) {
	t.Helper()
	var c clock.Boottime
	begin := time.Now()
	first := c.NewTicker(short)
	time.Sleep(17 * time.Millisecond)
	second := c.NewTicker(long)
	<-first.C() // it may have waited since before the second ticker was made
	require.LessOrEqual(t, time.Since(begin), short)

	<-first.C()
	common := time.Since(begin) % short
	for range 10 {
		<-first.C()
		require.Equal(t, common, time.Since(begin)%short, "ticks lie a period apart")
	}
	<-second.C() // it has waited
	apart := time.Now()
	for i := range 5 {
		<-second.C()
		require.Equal(t, common, time.Since(begin)%short, "both tick at the same moments")
		if i > 0 {
			require.Equal(t, long, time.Since(apart))
		}
		apart = time.Now()
	}

	first.Stop()
	second.Stop()
	synctest.Sleep(time.Second)
	require.False(t, fired(first.C()))
	require.False(t, fired(second.C()))
}

func fired(c <-chan time.Time) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
