package overload

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// The first writes of all connections alone would exceed the proxy's budget.
func TestWritesOnThousandsOfConnectionsStayWithinTheMemoryLimit(t *testing.T) {
	need.FullRun(t)
	const connections, step = 2000, 250
	const inFlightMax = 70 // the puts in 4 MiB
	c := behindThinLink(t, "218MiB", 1<<20)
	proxy := &container{endpoint: c.ClientURL("proxy1"), pid: c.PID(t, "proxy1"), limitKiB: 256 << 10}
	proxy.within(t, "flood", func(t *testing.T) {
		f := newFlood(t, c, "proxy1", connections, 60_000)
		allArrived := func() bool {
			ended := f.served.Load() + f.refused.Load() + f.failed.Load()
			waiting := metric(t, proxy.endpoint, `holdfast_queue_waiting{queue="writes"}`)
			return int(ended)+int(waiting)+inFlightMax >= f.started
		}
		for f.started < 2*connections {
			f.start(t.Context(), step)
			require.Eventually(t, allArrived, timeout, 20*time.Millisecond)
		}
		require.Positive(t, f.refused.Load())
	})
}
