package fanout

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/proxy/internal/overdue"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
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
				process, conn := fair.NewBudget(0), &socket{}
				memory := &Memory{
					FirstTurns: process.Queue("first", bytes), Large: process.Queue("large", bytes),
					CatchUp: process.Queue("catch-up", bytes), Overdue: overdue.New(process.Queue("overdue", tc.overdueBytes)),
					Origin: func(context.Context) (fair.Client, Connection) { return fair.Client{}, conn },
				}
				memory.CatchUp.Take(bytes)
				events, frame := &wire.Events{Charge: &charge{bytes: bytes, queue: memory.CatchUp}}, &wire.Frame{Shared: [][]byte{make([]byte, bytes)}}
				events.Hold()
				var sending transit
				sending.wrap(frame, []*wire.Events{events})
				require.Equal(t, bytes, frame.Size())
				require.True(t, sending.full(nil), "the next response stays in the queue")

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
				require.False(t, sending.full(nil))
				require.EqualValues(t, 1, memory.CatchUp.Used()+memory.Overdue.Used())
			})
		})
	}
}

// A client that stopped while there was room must not keep that room from reads and from the watches of other clients.
func TestAStoppedClientLosesItsOverdueResponse(t *testing.T) {
	const bytes = 100 << 10
	for _, blocked := range []string{"nothing", "a read", "an oversized read", "a watch"} {
		t.Run(blocked+" is blocked", func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				process, stopped, slow := fair.NewBudget(0), &socket{}, &socket{}
				type socketKey struct{}
				memory := &Memory{
					FirstTurns: process.Queue("first", bytes), Large: process.Queue("large", bytes),
					CatchUp: process.Queue("catch-up", bytes), Overdue: overdue.New(process.Queue("overdue", bytes)),
					Origin: func(ctx context.Context) (fair.Client, Connection) {
						return fair.Client{}, ctx.Value(socketKey{}).(*socket) //nolint:forcetypeassert // send stores it
					},
				}
				server := NewServer(Config{Memory: memory})
				send := func(conn *socket, queue *fair.Queue) {
					cs := &clientStream{server: server, grpc: &client{ctx: context.WithValue(t.Context(), socketKey{}, conn)}, core: watch.NewCore(watch.Limits{}, nil)}
					cs.task.init(server.workerPool, func() (more, ok bool) { return false, true })
					queue.Take(bytes)
					events := &wire.Events{Charge: &charge{bytes: bytes, queue: queue}}
					events.Hold()
					cs.transit.wrap(&wire.Frame{Shared: [][]byte{make([]byte, bytes)}}, []*wire.Events{events})
					server.streams.add(cs)
				}
				send(stopped, memory.Overdue.Queue)
				send(slow, memory.CatchUp)
				if blocked == "a watch" {
					go memory.CatchUp.Acquire(t.Context(), fair.Claim{Cost: 1}) // Waiting shows the result
				}
				for range 2 * pauseLeast / reclaimInterval {
					synctest.Wait()
					slow.drained++
					switch blocked {
					case "a read":
						memory.Overdue.Block(bytes, time.Now())
					case "an oversized read":
						memory.Overdue.Block(bytes+1, time.Now())
					default:
						server.reclaimSoon()
					}
					time.Sleep(reclaimInterval)
				}
				synctest.Wait()
				require.Equal(t, blocked == "a read" || blocked == "a watch", stopped.evicted)
				require.False(t, slow.evicted)
				require.Zero(t, memory.CatchUp.Waiting())
			})
		})
	}
}

// How long a client may pause depends on what it has read, not on the size of what waits for it.
func TestOnlyReadingPostponesTheClose(t *testing.T) {
	const bytes = 8 * slowestBytesPerS
	var sending transit
	send := func() *mem.Reader {
		frame := &wire.Frame{Shared: [][]byte{make([]byte, bytes)}}
		sending.wrap(frame, nil)
		defer frame.Pooled.Free()
		return frame.Pooled.Reader()
	}
	pause := func() (pause time.Duration) {
		for began := time.Now(); !sending.stopped(0, began.Add(pause)); {
			pause += time.Second
		}
		return pause
	}
	first := send()
	require.Equal(t, pauseLeast, pause())
	_, err := first.Discard(2 * stepBytes)
	require.NoError(t, err)
	require.False(t, sending.stopped(0, time.Now().Add(time.Hour)), "it has read a part")
	require.NoError(t, first.Close())
	send()
	require.Equal(t, 8*time.Second, pause())
}
