// Package simtime runs tests in simulated time. It is for use in tests only.
package simtime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test with GOMAXPROCS set to 1 while it runs. Use it instead of synctest.Test.
//
// In Go 1.26 all timers of a bubble share one context of the race detector. If two threads fire timers
// at once, they corrupt it and the test binary crashes (https://go.dev/issue/78156). The detector still finds
// races on one thread, because it checks synchronization and not timing.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	bubbles.add(1)
	defer bubbles.add(-1)
	synctest.Test(t, f)
}

var bubbles counter

// counter keeps GOMAXPROCS at 1 while any of several parallel tests is in a bubble.
type counter struct {
	mu             sync.Mutex
	running, procs int
}

func (c *counter) add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == 0 {
		c.procs = runtime.GOMAXPROCS(1)
	}
	if c.running += n; c.running == 0 {
		runtime.GOMAXPROCS(c.procs)
	}
}
