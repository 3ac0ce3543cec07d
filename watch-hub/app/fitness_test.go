package app_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The leader has applied more than it has published, nearly always. That is no gap, and must not raise the alert of gaps.
func TestWhatIsOnItsWayIsNoGap(t *testing.T) {
	inBubble(t, true, func(w *world) { w.gathers = true }, func(r *rig) {
		for range 1000 {
			r.world.put("k")
			time.Sleep(10 * time.Millisecond)
		}
		r.eventually(func() bool { return r.metric("holdfast_watch_hub_position_revision", "") == 1000 })
		require.Zero(t, r.metric("holdfast_watch_gaps_total", ""))
	})
}
