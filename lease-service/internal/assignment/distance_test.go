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
	require.Equal(t, near, after(1, "a", near))
	require.Equal(t, near, after(tripsMax-1, "a", far), "neither is a burst of load")
	require.Equal(t, far, after(1, "a", far))
	require.Equal(t, near, after(1, "b", near), "a near leader counts at once")
	require.Equal(t, near, after(tripsMin-1, "c", far))
	require.Equal(t, far, after(1, "c", far))
}
