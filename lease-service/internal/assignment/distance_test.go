package assignment

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDistance(t *testing.T) {
	const near, far = time.Millisecond, 50 * time.Millisecond
	var d Distance
	after := func(times int, leader string, trip time.Duration) time.Duration {
		for range times {
			d.Observe(leader, trip)
		}
		if estimate, ok := d.RoundTrip(); ok {
			return estimate
		}
		return -1
	}
	require.Negative(t, after(tripsMin-1, "a", far), "a slow start is no distance")
	require.Zero(t, after(1, "a", near))
	require.Equal(t, near, after(tripsMin, "a", near))
	require.Equal(t, near, after(tripsMax-1, "a", far), "neither is a burst of load")
	require.Equal(t, far, after(1, "a", far))
	require.Equal(t, near, after(1, "b", near), "a near leader counts at once")
	require.Equal(t, near, after(tripsMin-1, "c", far))
	require.Equal(t, far, after(1, "c", far))
}

func TestLoadChangesNoDistance(t *testing.T) {
	for _, distance := range []time.Duration{0, 50 * time.Millisecond} {
		var d Distance
		for i := 0; distance > 0 && i < tripsMin; i++ {
			d.Observe("a", distance)
		}
		for i := range tripsMax {
			d.Observe("a", distance+time.Duration(15+i*37%100)*time.Millisecond)
			estimate, _ := d.RoundTrip()
			require.Equal(t, distance, estimate)
		}
	}
}
