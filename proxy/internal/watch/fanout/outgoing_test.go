package fanout

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory/fair"
	"github.com/holdfastdb/holdfast/services/memory/transit"
	"github.com/holdfastdb/holdfast/services/testutil/simtime"
)

// gRPC holds a response that a client does not read. It leaves the queue if it can, and otherwise its
// connection is closed.
func TestAnUnreadResponseMakesRoom(t *testing.T) {
	const bytes = 100 << 10
	const untilStopped = transit.CheckInterval + transit.PauseLeast
	for name, tc := range map[string]struct {
		overdueBytes   int64
		waited         time.Duration
		reads, evicted bool
	}{
		"it becomes overdue":         {overdueBytes: bytes, waited: transit.CheckInterval + transit.OverdueAfter},
		"the client has stopped":     {waited: untilStopped, evicted: true},
		"the client is only slow":    {reads: true, waited: time.Minute},
		"it is too large to be kept": {overdueBytes: bytes - 1, waited: untilStopped, evicted: true},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				process := fair.NewBudget(8 * bytes)
				overdue := process.Queue("overdue", tc.overdueBytes)
				memory := NewMemory(process, &transit.Tracker{Overdue: overdue, MovedBytesMax: tc.overdueBytes})
				var evicted atomic.Bool
				sending := outgoing{memory: memory, conn: &transit.Conn{HangUp: func() error {
					evicted.Store(true)
					return nil
				}}}
				memory.CatchUp.Take(bytes)
				events := &wire.Events{Charge: &charge{bytes: bytes, queue: memory.CatchUp}}
				events.Hold()
				frame := &wire.Frame{Shared: [][]byte{make([]byte, bytes)}}
				sending.wrap(frame, []*wire.Events{events}, nil)
				require.Equal(t, bytes, frame.Size())
				require.True(t, sending.full(nil), "the next response stays in the queue")

				granted := make(chan error, 1)
				go func() { granted <- memory.CatchUp.Acquire(t.Context(), fair.Claim{Cost: 1}) }()
				began := time.Now()
				for len(granted) == 0 && time.Since(began) < time.Minute {
					if tc.reads {
						sending.conn.Progress()
					}
					synctest.Sleep(transit.CheckInterval)
				}
				require.Equal(t, tc.waited, time.Since(began))
				require.Equal(t, tc.evicted, evicted.Load())

				frame.Pooled.Free()
				require.NoError(t, <-granted)
				require.False(t, sending.full(nil))
				require.EqualValues(t, 1, memory.CatchUp.Used()+overdue.Used())
			})
		})
	}
}
