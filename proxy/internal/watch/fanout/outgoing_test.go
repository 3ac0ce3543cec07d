package fanout

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// gRPC holds a response that a client does not read. It leaves the queue if it can, and otherwise its
// connection is closed.
func TestAnUnreadResponseMakesRoom(t *testing.T) {
	const bytes = 100 << 10
	const untilStopped = unsent.CheckInterval + unsent.PauseLeast
	for name, tc := range map[string]struct {
		overdueBytes   int64
		waited         time.Duration
		reads, evicted bool
	}{
		"it becomes overdue":         {overdueBytes: bytes, waited: unsent.CheckInterval + unsent.OverdueAfter},
		"the client has stopped":     {waited: untilStopped, evicted: true},
		"the client is only slow":    {reads: true, waited: time.Minute},
		"it is too large to be kept": {overdueBytes: bytes - 1, waited: untilStopped, evicted: true},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				process := memory.NewBudget(8 * bytes)
				overdue := process.Queue("overdue", tc.overdueBytes)
				budget := NewMemory(process, &unsent.Tracker{Overdue: overdue, MovedBytesMax: tc.overdueBytes})
				var evicted atomic.Bool
				sending := outgoing{memory: budget, conn: &unsent.Conn{HangUp: func() error {
					evicted.Store(true)
					return nil
				}}}
				budget.CatchUp.Take(bytes)
				events := &wire.Events{Charge: &charge{bytes: bytes, queue: budget.CatchUp}}
				events.Hold()
				frame := &wire.Frame{Shared: [][]byte{make([]byte, bytes)}}
				sending.wrap(frame, []*wire.Events{events}, nil)
				require.Equal(t, bytes, frame.Size())
				require.True(t, sending.full(nil), "the next response stays in the queue")

				granted := make(chan error, 1)
				go func() { granted <- budget.CatchUp.Acquire(t.Context(), memory.Claim{Cost: 1}) }()
				began := time.Now()
				for len(granted) == 0 && time.Since(began) < time.Minute {
					if tc.reads {
						sending.conn.Progress()
					}
					synctest.Sleep(unsent.CheckInterval)
				}
				require.Equal(t, tc.waited, time.Since(began))
				require.Equal(t, tc.evicted, evicted.Load())

				frame.Pooled.Free()
				require.NoError(t, <-granted)
				require.False(t, sending.full(nil))
				require.EqualValues(t, 1, budget.CatchUp.Used()+overdue.Used())
			})
		})
	}
}
