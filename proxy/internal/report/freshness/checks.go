package freshness

import (
	"context"
	"iter"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// checks yields at each multiple of checkInterval until ctx ends. Nothing else wakes an idle process at the odd
// multiples, so it skips one if settled is true at a signal from confirmed, unless the topology then changes.
func checks(
	ctx context.Context, topology func() (*routing.Table, <-chan struct{}), confirmed <-chan struct{},
	settled func() bool,
) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		even := clock.Boottime{}.NewTicker(2 * checkInterval)
		defer even.Stop()
		odd := time.NewTimer(0)
		defer odd.Stop()
		scheduleOdd := func() {
			if wait := clock.Next(2*checkInterval) - checkInterval; wait > 0 {
				odd.Reset(wait)
			}
		}
		odd.Stop()
		scheduleOdd()
		_, changed := topology()
		for more := true; more; {
			select {
			case <-even.C():
				scheduleOdd()
				more = yield(struct{}{})
			case <-odd.C:
				more = yield(struct{}{})
			case <-confirmed:
				if settled() {
					odd.Stop()
				}
			case <-changed:
				_, changed = topology()
				scheduleOdd()
			case <-ctx.Done():
				return
			}
		}
	}
}
