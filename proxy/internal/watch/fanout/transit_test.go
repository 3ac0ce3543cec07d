package fanout

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
	"github.com/holdfastdb/holdfast/services/simtime"
)

type socket struct {
	drained int64
	evicted bool
}

func (s *socket) Drained() int64 { return s.drained }
func (s *socket) Evict()         { s.evicted = true }

// gRPC holds a response that a client does not read. It leaves the queue if it can, and otherwise its connection is closed.
func TestAnUnreadResponseMakesRoom(t *testing.T) {
	const bytes = 100 << 10
	for name, tc := range map[string]struct {
		overdueBytes, drains int64
		waited               time.Duration
		evicted              bool
	}{
		"it becomes overdue":         {overdueBytes: bytes, waited: overdueAfter},
		"the client has stopped":     {waited: overdueAfter + pauseLeast, evicted: true},
		"the client is only slow":    {drains: 1, waited: time.Minute},
		"it is too large to be kept": {overdueBytes: bytes - 1, waited: overdueAfter + pauseLeast, evicted: true},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				budget, conn := fair.NewBudget(0), &socket{}
				memory := &Memory{
					CatchUp: budget.Queue("catch-up", bytes), Overdue: budget.Queue("overdue", tc.overdueBytes),
					Evicted: prometheus.NewCounter(prometheus.CounterOpts{Name: "evicted"}),
					Origin:  func(context.Context) (fair.Client, Connection) { return fair.Client{}, conn },
				}
				memory.CatchUp.Take(bytes)
				events, frame := &wire.Events{Charge: &charge{bytes: bytes, queue: memory.CatchUp}}, &wire.Frame{Shared: [][]byte{make([]byte, bytes)}}
				events.Hold()
				var sending transit
				sending.wrap(frame, []*wire.Events{events})
				require.Equal(t, bytes, frame.Size())

				granted := make(chan error, 1)
				go func() { granted <- memory.CatchUp.Acquire(t.Context(), fair.Claim{Cost: 1}) }()
				began := time.Now()
				for synctest.Wait(); time.Since(began) < time.Minute; time.Sleep(reclaimInterval) {
					conn.drained += tc.drains
					sending.yield(t.Context(), memory, time.Now())
					if synctest.Wait(); len(granted) > 0 {
						break
					}
				}
				require.Equal(t, tc.waited, time.Since(began))
				require.Equal(t, tc.evicted, conn.evicted)

				frame.Pooled.Free()
				require.NoError(t, <-granted)
				require.EqualValues(t, 1, memory.CatchUp.Used()+memory.Overdue.Used())
			})
		})
	}
}
