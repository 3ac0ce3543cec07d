// Package phase holds the origin of the aligned ticks in services/base/clock, so that services/testutil/simtime can move it.
package phase

import (
	"sync/atomic"
	"time"
)

var (
	// start differs per process, so that the processes on one machine do not all wake at once.
	start = time.Now()
	moved atomic.Pointer[time.Time]
)

// Origin returns the instant from which ticks count.
func Origin() time.Time {
	if origin := moved.Load(); origin != nil {
		return *origin
	}
	return start
}

// Move sets the origin. It is for tests.
func Move(origin time.Time) { moved.Store(&origin) }
