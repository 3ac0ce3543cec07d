package testutil

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// This file runs tests in simulated time.

// Simulate is synctest.Test with GOMAXPROCS set to 1 while it runs. Use it instead of synctest.Test.
//
// On one thread, the order of goroutines varies less, so a seed is more likely to repeat a failure. The race
// detector still finds races, because it checks synchronization and not timing.
//
// The instants at which the tickers of services/base/clock fire come from the test's seed, not from when the process
// started.
func Simulate(t *testing.T, f func(*testing.T)) {
	t.Helper()
	drawPhase.Do(func() { // once, because parallel tests share it
		rng := rand.New(rand.NewPCG(Seed(t), 0))
		timing.MoveTickOrigin(time.Unix(0, rng.Int64N(int64(time.Hour))))
	})
	bubbles.add(1)
	defer bubbles.add(-1)
	synctest.Test(t, f)
}

var (
	bubbles   counter
	drawPhase sync.Once
)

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
