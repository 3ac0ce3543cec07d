package timing

import (
	"sync/atomic"
	"time"
)

// This file holds the origin of the aligned ticks in package clock, so that a test can move it.

var (
	// start differs per process, so that the processes on one machine do not all wake at once.
	start = time.Now()
	moved atomic.Pointer[time.Time]
)

// TickOrigin returns the instant from which ticks count.
func TickOrigin() time.Time {
	if origin := moved.Load(); origin != nil {
		return *origin
	}
	return start
}

// MoveTickOrigin sets the origin. It is for tests.
func MoveTickOrigin(origin time.Time) { moved.Store(&origin) }
