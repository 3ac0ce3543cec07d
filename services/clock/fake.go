package clock

import (
	"sync"
	"time"
)

// Fake is a Clock for tests that moves only when Advance is called. It starts at one hour, so that
// a test can refer to earlier times. Create one with NewFake.
type Fake struct {
	mu      sync.Mutex
	now     time.Duration
	waiters map[*fakeTimer]bool // pending timers and tickers
	changed chan struct{}       // closed and replaced when waiters changes
}

var _ Clock = (*Fake)(nil)

// NewFake returns a Fake set to one hour.
func NewFake() *Fake {
	return &Fake{now: time.Hour, waiters: map[*fakeTimer]bool{}, changed: make(chan struct{})}
}

// Now returns the current fake time.
func (f *Fake) Now() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now
}

// Advance moves the clock forward by d in one step. Each timer and ticker that is due fires at most
// once, as it would after a process pause.
func (f *Fake) Advance(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.now += d
	f.fireLocked()
}

// AwaitTimers blocks until at least n timers and tickers are pending, so that a test can advance
// the clock knowing that the code under test is waiting. It has no timeout of its own.
func (f *Fake) AwaitTimers(n int) {
	for {
		f.mu.Lock()
		enough, changed := len(f.waiters) >= n, f.changed
		f.mu.Unlock()
		if enough {
			return
		}
		<-changed
	}
}

// NewTimer returns a timer that is fired by Advance, or immediately if d is not positive.
func (f *Fake) NewTimer(d time.Duration) Timer {
	t := &fakeTimer{clock: f, c: make(chan time.Time, 1)}
	t.Reset(d)
	return t
}

// NewTicker returns a ticker that is fired by Advance. It panics if d is not positive.
func (f *Fake) NewTicker(d time.Duration) Ticker {
	if d <= 0 {
		panic("clock: a ticker needs a positive period")
	}
	t := &fakeTimer{clock: f, c: make(chan time.Time, 1), period: d}
	t.Reset(d)
	return fakeTicker{t}
}

// fireLocked fires the timers and tickers that are due. The caller holds f.mu.
func (f *Fake) fireLocked() {
	for t := range f.waiters {
		if t.at > f.now {
			continue
		}
		select {
		case t.c <- time.Time{}:
		default: // the previous tick has not been received
		}
		if t.period == 0 {
			delete(f.waiters, t)
			continue
		}
		for t.at <= f.now {
			t.at += t.period
		}
	}
	close(f.changed)
	f.changed = make(chan struct{})
}

// fakeTimer is a timer, or a ticker if it has a period.
type fakeTimer struct {
	clock  *Fake
	c      chan time.Time
	at     time.Duration
	period time.Duration
}

func (t *fakeTimer) C() <-chan time.Time { return t.c }

func (t *fakeTimer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	waiting := t.clock.waiters[t]
	delete(t.clock.waiters, t)
	t.drain()
	return waiting
}

func (t *fakeTimer) Reset(d time.Duration) {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	t.drain()
	t.at = t.clock.now + d
	t.clock.waiters[t] = true
	t.clock.fireLocked()
}

// drain discards a firing that has not been received, as the runtime's timers do.
func (t *fakeTimer) drain() {
	select {
	case <-t.c:
	default:
	}
}

type fakeTicker struct{ t *fakeTimer }

func (t fakeTicker) C() <-chan time.Time { return t.t.c }
func (t fakeTicker) Stop()               { t.t.Stop() }
