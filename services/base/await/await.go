// Package await has the loops that wait for a change or for the next tick, until a context ends, and
// the call that wakes a loop. It also has a value that can be watched, and a number that several goroutines raise.
package await

import (
	"context"
	"iter"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Until returns the first value that done accepts, and true. If ctx ends first, it returns the last value that done
// refused, and false. current must return the newest value, and a channel that is closed when that is replaced.
func Until[T any](ctx context.Context, current func() (T, <-chan struct{}), done func(T) bool) (T, bool) {
	for {
		value, changed := current()
		if done(value) {
			return value, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return value, false
		}
	}
}

// Ticks yields the ticks of a [clock.Ticker] with the given interval, until ctx ends.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := clock.Boottime{}.NewTicker(interval)
		defer ticker.Stop()
		for more := true; more; {
			select {
			case now := <-ticker.C():
				more = yield(now)
			case <-ctx.Done():
				return
			}
		}
	}
}

// Notify wakes the loop that receives from a channel with a buffer of one. It never blocks, and the loop sees several
// calls as one.
func Notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
