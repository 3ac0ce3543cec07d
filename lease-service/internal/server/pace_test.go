package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// storm simulates leases that all expire at once. Each expiry call takes call plus each per lease,
// and every pause overruns by oversleep. It returns the time until the last lease is gone, and the
// longest and shortest interval between calls.
func storm(leases int, call, each, oversleep time.Duration) (last, longest, shortest time.Duration) {
	p := pace{leases: decisionLeast}
	now := time.Hour
	began := now
	shortest = time.Hour
	for leases > 0 {
		n := min(leases, p.leases)
		took := call + time.Duration(n)*each
		now += took
		leases -= n
		gap := took + p.next(now, n, took, func() int { return leases }) + oversleep
		now += gap - took
		if leases > decisionMax {
			longest, shortest = max(longest, gap), min(shortest, gap)
		}
	}
	return now - began, longest, shortest
}

// Many that run out at once are spread evenly, and are gone in time; how many there are changes how fast they go, not how long it takes.
func TestStormIsSpread(t *testing.T) {
	const call, each = 3 * time.Millisecond, 10 * time.Microsecond
	for _, oversleep := range []time.Duration{0, time.Millisecond} {
		for _, leases := range []int{20_000, 50_000, 80_000} {
			last, longest, shortest := storm(leases, call, each, oversleep)
			require.InDelta(t, expirySpread.Seconds(), last.Seconds(), expirySpread.Seconds()/20, "%d leases", leases)
			require.Less(t, longest, 2*shortest, "%d leases", leases)
		}
	}
}

// Few are not held up for as long as that.
func TestFewGoSooner(t *testing.T) {
	last, longest, _ := storm(10*decisionLeast, time.Millisecond, 0, 0)
	require.Less(t, last, expirySpread/5)
	require.LessOrEqual(t, longest, pauseMax+time.Millisecond)
	p := pace{leases: decisionLeast}
	require.Zero(t, p.next(time.Hour, decisionLeast-1, time.Second, func() int { t.Fatal("nothing waits"); return 0 }))
}

// A consensus tier that takes long is given more at a time and no rest, up to a bound.
func TestSlowClusterGetsLargerCalls(t *testing.T) {
	p := pace{leases: decisionLeast}
	const took = 300 * time.Millisecond
	for i, want := range []int{256, 512, 1024, 2048, 4096, 4096} {
		require.Zero(t, p.next(time.Hour+time.Duration(i)*took, p.leases, took, func() int { return 1_000_000 }))
		require.Equal(t, want, p.leases)
	}
}

// A million are gone in seconds, not in the time of as many small calls: leases that run out meanwhile wait behind them.
func TestAMillionAreGoneSoon(t *testing.T) {
	last, _, _ := storm(1_000_000, 10*time.Millisecond, 5*time.Microsecond, 0)
	require.Less(t, last, 10*time.Second)
}
