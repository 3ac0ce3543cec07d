package authorize

import (
	"sync"
	"time"
)

// TokenClock is the time by which simple tokens expire. It advances with the machine's boot clock, and members
// pass their readings to each other, so it is the same everywhere and no change of a wall clock affects it.
// Only a start of all members begins with a wall clock: the one that is furthest ahead.
//
// It is safe for concurrent use.
type TokenClock struct {
	mu sync.Mutex
	// origin is the reading when the boot clock was 0.
	origin time.Duration
	// inUse is set once the cluster has had a leader with this clock, which may have issued tokens by it.
	inUse     bool
	hasLeader func() bool
	uptime    func() time.Duration
}

// start sets the clock. It must precede the other methods.
func (c *TokenClock) start(nowMs int64, uptime func() time.Duration, hasLeader func() bool) {
	c.uptime, c.hasLeader = uptime, hasLeader
	c.origin = c.originOf(nowMs)
}

func (c *TokenClock) originOf(nowMs int64) time.Duration {
	return time.Duration(nowMs)*time.Millisecond - c.uptime()
}

// Read returns the time in milliseconds, and whether tokens may depend on this clock.
func (c *TokenClock) Read() (nowMs int64, inUse bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inUse = c.inUse || c.hasLeader()
	return (c.origin + c.uptime()).Milliseconds(), c.inUse
}

// Merge takes the result of Read at another member. A clock that is in use replaces one that is not. Otherwise
// the later one counts, so a clock that is in use never goes back.
func (c *TokenClock) Merge(nowMs int64, inUse bool) {
	if nowMs == 0 { // the member issues no simple tokens
		return
	}
	theirs := c.originOf(nowMs)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch c.inUse = c.inUse || c.hasLeader(); {
	case inUse == c.inUse:
		c.origin = max(c.origin, theirs)
	case inUse:
		c.origin, c.inUse = theirs, true
	}
}
