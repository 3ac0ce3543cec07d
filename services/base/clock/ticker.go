package clock

import (
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Next returns the time until the next multiple of every since a process-wide epoch. The result is
// at most every. Scheduling periodic work at these instants coalesces wakeups; waking an idle
// process costs far more than the work itself.
func Next(every time.Duration) time.Duration { return next(host.Current(), every) }

func next(h *host.Host, every time.Duration) time.Duration {
	into := (time.Since(timing.TickOrigin()) - h.TickOffset) % every
	if into < 0 { // possible with a test's fake time
		into += every
	}
	return every - into
}

// ticker ticks at the instants defined by Next.
type ticker struct {
	host  *host.Host
	every time.Duration
	c     chan time.Time // capacity 1

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

func newTicker(every time.Duration) *ticker {
	if every <= 0 {
		panic("clock: a ticker needs a positive period")
	}
	t := &ticker{host: host.Current(), every: every, c: make(chan time.Time, 1)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(next(t.host, every), t.tick)
	return t
}

func (t *ticker) tick() {
	now := t.host.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return
	}
	select {
	case t.c <- now:
	default:
	}
	t.timer.Reset(next(t.host, t.every))
}

// C implements Ticker.
func (t *ticker) C() <-chan time.Time { return t.c }

// Stop implements Ticker.
func (t *ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.timer.Stop()
	select {
	case <-t.c:
	default:
	}
}
