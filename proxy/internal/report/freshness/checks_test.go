package freshness

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestACheckIsSkippedOnlyAfterASettledBarrier(t *testing.T) {
	for name, test := range map[string]struct {
		confirmed, settled, changed bool
		checks                      int64
	}{
		"the barrier is late":  {settled: true, checks: 2},
		"not settled":          {confirmed: true, checks: 2},
		"settled":              {confirmed: true, settled: true, checks: 1},
		"the topology changes": {confirmed: true, settled: true, changed: true, checks: 2},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				confirmed, changed := make(chan struct{}), make(chan struct{})
				topology := func() (*routing.Table, <-chan struct{}) { return nil, changed }
				var count atomic.Int64
				go func() {
					for range checks(ctx, topology, confirmed, func() bool { return test.settled }) {
						count.Add(1)
					}
				}()
				synctest.Sleep(clock.Next(2*checkInterval) + time.Millisecond)
				count.Store(0)
				if test.confirmed {
					confirmed <- struct{}{}
				}
				if test.changed {
					changed <- struct{}{}
				}
				synctest.Sleep(2 * checkInterval)
				require.Equal(t, test.checks, count.Load())
			})
		})
	}
}
