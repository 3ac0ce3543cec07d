package reachability

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/relay"
)

// All watches of a proxy share its link to a hub. On a slow link, those that catch up must not fill the hub's
// send queue, because the events of the others would wait behind them.
func TestCatchingUpOverASlowLinkHardlyDelaysOtherWatches(t *testing.T) {
	t.Parallel()
	const (
		linkBytesPerSecond = 1 << 20
		values, valueBytes = 80, 100 << 10
		delayMax           = 3500 * time.Millisecond
	)
	for name, windowBytes := range map[string]int{"from the hub's window": 64 << 20, "from a node": 1 << 20} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, func(tb testing.TB, options framework.Options) *framework.Cluster {
				tb.Helper()
				options.Without, options.Extra = []string{"hub2"}, map[string][]string{"hub1": {fmt.Sprint("--watch-buffer-bytes=", windowBytes)}}
				return framework.Split(tb, options)
			})
			writer, watcher := r.ClientAt(t, r.ClientURL(r.writer)), r.ClientAt(t, r.ClientURL(r.watched))
			live := r.outcomes(t.Context(), t, r.put(t, writer, "before"))
			require.Equal(t, "before", nextBy(time.Now().Add(timeout), live))
			for range values {
				_, err := writer.Put(bounded(t), "large", strings.Repeat("v", valueBytes))
				require.NoError(t, err)
			}
			r.network.Inject(relay.Fault{From: r.watched, To: "hub1", BytesPerSecond: linkBytesPerSecond})

			past, received := watcher.Watch(t.Context(), "large", clientv3.WithRev(2), clientv3.WithPrevKV()), 0
			const transfer = 2 * values * valueBytes / linkBytesPerSecond * time.Second
			for began, n := time.Now(), 0; received < values; n++ {
				require.Less(t, time.Since(began), 2*transfer, "the catch-up leaves the link idle")
				select {
				case response := <-past:
					require.NoError(t, response.Err())
					received += len(response.Events)
				case <-time.After(poll):
					r.put(t, writer, fmt.Sprint(n))
					require.Equal(t, fmt.Sprint(n), nextBy(time.Now().Add(delayMax), live))
				}
			}
		})
	}
}
