// Package clock provides a monotonic clock that includes time spent in suspend (CLOCK_BOOTTIME) and
// that neither an operator nor a time server can set. Lease deadlines depend on it: with a clock
// that stops during suspend, a resumed lease-service would keep renewing leases that expired in the
// meantime.
//
// Readings are comparable only within one boot of one machine. A virtual machine may not observe
// the time for which its hypervisor paused it, and this package cannot detect that.
//
// Timers and tickers use the Go runtime's clock and can fire late, for example by the length of a
// suspend. Use them only to decide when to call Now, never to measure time.
package clock

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// Clock is a source of time. It is safe for concurrent use.
type Clock interface {
	// Now returns the time elapsed since an arbitrary origin. It never decreases.
	Now() time.Duration
	// NewTimer returns a timer that fires once, after at least d.
	NewTimer(d time.Duration) Timer
	// NewTicker returns a ticker that fires every d, which must be positive. Ticks are dropped if
	// the receiver falls behind.
	NewTicker(d time.Duration) Ticker
}

// Timer fires once.
type Timer interface {
	// C returns the channel that receives a value when the timer fires. The value is meaningless.
	C() <-chan time.Time
	// Stop prevents the timer from firing and reports whether it was still pending. C receives
	// nothing after Stop.
	Stop() bool
	// Reset schedules the timer to fire after d, whatever its state. It discards an earlier firing
	// that has not been received.
	Reset(d time.Duration)
}

// Ticker fires periodically.
type Ticker interface {
	// C returns the channel that receives a value on each tick. The value is meaningless.
	C() <-chan time.Time
	// Stop stops the ticker.
	Stop()
}

// Boottime is the real clock. The zero value is ready to use.
type Boottime struct{}

var _ Clock = Boottime{}

// Now returns the time since boot.
func (Boottime) Now() time.Duration { return host.Current().Uptime() }

// NewTimer returns a timer backed by time.Timer.
func (Boottime) NewTimer(d time.Duration) Timer { return timer{time.NewTimer(d)} }

// NewTicker returns a ticker that is aligned with the process's other tickers. See Next.
func (Boottime) NewTicker(d time.Duration) Ticker { return newTicker(d) }

type timer struct{ t *time.Timer }

func (t timer) C() <-chan time.Time   { return t.t.C }
func (t timer) Stop() bool            { return t.t.Stop() }
func (t timer) Reset(d time.Duration) { t.t.Reset(d) }
