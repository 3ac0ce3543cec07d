package reachability

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// All watches of a proxy share its link to a hub. On a slow link, one that catches up must delay neither a live
// watch nor one that has little to catch up.
func TestCatchingUpOverASlowLinkHardlyDelaysOtherWatches(t *testing.T) {
	t.Parallel()
	const (
		linkBytesPerSecond = 1 << 20
		values, valueBytes = 120, 100 << 10 // with previous values, enough to pause the catch-up
		transfer           = 2 * values * valueBytes / linkBytesPerSecond * time.Second
		delayMax           = 2 * time.Second
	)
	for name, c := range map[string]struct {
		windowBytes int
		distance    time.Duration
	}{
		"from the hub's window": {windowBytes: 64 << 20},
		"from a node":           {windowBytes: 1 << 20},
		"from a distant hub":    {windowBytes: 64 << 20, distance: 50 * time.Millisecond},
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRigWith(t, func(tb testing.TB, network *relay.Network, options framework.Options) *framework.Cluster {
				tb.Helper()
				via := options.Via
				options.Via = func(tb testing.TB, name string, port int) int {
					tb.Helper()
					if name == "hub1" {
						network.Inject(relay.Fault{To: name, Distance: c.distance})
					}
					return via(tb, name, port)
				}
				options.Without, options.Extra = []string{"hub2"}, map[string][]string{"hub1": {fmt.Sprint("--watch-buffer-bytes=", c.windowBytes)}}
				return framework.Split(tb, options)
			})
			writer, watcher := r.ClientAt(t, r.ClientURL(r.writer)), r.ClientAt(t, r.ClientURL(r.watched))
			live := r.outcomes(t.Context(), t, r.put(t, writer, "before"))
			require.Equal(t, "before", nextBy(time.Now().Add(timeout), live))
			for n := range values {
				_, err := writer.Put(bounded(t), "large", strings.Repeat("v", valueBytes))
				require.NoError(t, err)
				r.put(t, writer, fmt.Sprint("before", n)) // from these events the hub learns the round trip
				require.Equal(t, fmt.Sprint("before", n), nextBy(time.Now().Add(timeout), live))
			}
			r.network.Inject(relay.Fault{From: r.watched, To: "hub1", BytesPerSecond: linkBytesPerSecond})

			past, received := watcher.Watch(t.Context(), "large", clientv3.WithRev(2), clientv3.WithPrevKV()), 0
			for began, n := time.Now(), 0; received < values; n++ {
				require.Less(t, time.Since(began), transfer*3/2, "the catch-up leaves the link idle")
				select {
				case response := <-past:
					require.NoError(t, response.Err())
					received += len(response.Events)
				case <-time.After(poll):
					value := fmt.Sprint(n)
					revision := r.put(t, writer, value)
					require.Equal(t, value, nextBy(time.Now().Add(delayMax), live), "the live watch")
					// The second start is before all the large values, which this watch does not need.
					awaitProgress(t, r.ClientAt(t, r.ClientURL(r.watched)), []int64{revision, 2}[n%2], revision, 2*delayMax)
				}
			}
		})
	}
}

// awaitProgress watches the key "k" from start, and waits for its event at revision and for a progress notification.
func awaitProgress(t *testing.T, client *clientv3.Client, start, revision int64, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	for response := range client.Watch(ctx, "k", clientv3.WithRev(start)) {
		if response.IsProgressNotify() {
			return
		}
		if n := len(response.Events); n > 0 && response.Events[n-1].Kv.ModRevision == revision {
			require.NoError(t, client.RequestProgress(ctx))
		}
	}
	require.Failf(t, "a new watch waits", "from revision %d, it has not reported progress within %v", start, within)
}
