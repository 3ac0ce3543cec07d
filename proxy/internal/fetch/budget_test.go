package fetch

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const mib = 1 << 20

// newBudget returns a budget with 10 MiB for pages, 40 MiB for larger responses and 50 MiB for overdue ones.
func newBudget() *Budget {
	memory := memory.NewBudget(320 * mib)
	b := NewBudget(memory, nil)
	b.Tracker.Overdue = memory.Queue("overdue_responses", 50*mib)
	b.Tracker.MovedBytesMax = 50 * mib
	return b
}

// steps is the number of buffers in 1 MiB.
const steps = mib / unsent.StepBytes

type connection struct {
	unsent.Conn
	id      uint64
	evicted atomic.Bool
}

func connect(id uint64) *connection {
	c := &connection{id: id}
	c.HangUp = func() error {
		c.evicted.Store(true)
		return nil
	}
	return c
}

func (c *connection) claim(mibs int) memory.Claim {
	return memory.Claim{Identity: c.id, Connection: c.id, Cost: int64(mibs) * mib}
}

// pass sleeps for d, and then waits for the checks that are due at the same instant. They could otherwise run in
// the middle of the test's next step.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

var onePart = make([]byte, mib)

// send hands a response to the connection, in parts of 1 MiB, and reports how long it waited for the budget.
func (c *connection) send(t *testing.T, b *Budget, mibs int) (mem.BufferSlice, time.Duration) {
	t.Helper()
	began := time.Now()
	r, err := b.Reserve(t.Context(), c.claim(mibs))
	require.NoError(t, err)
	for range mibs {
		r.Append(onePart)
	}
	defer r.Release()
	return r.Send(&c.Conn), time.Since(began)
}

func TestMemoryReturnsAsPartsAreSent(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, c := newBudget(), connect(1)
		parts, _ := c.send(t, b, 60)
		require.EqualValues(t, 60*mib, b.large.Used(), "a response above the capacity is sent alone")
		page, waited := c.send(t, b, 2)
		require.Zero(t, waited, "a page does not wait for a large response")
		page.Free()

		parts[:30*steps].Free()
		require.EqualValues(t, 30*mib, b.large.Used())
		parts[30*steps:].Free()
		require.Zero(t, b.large.Used()+b.pages.Used())
	})
}

func TestResize(t *testing.T) {
	for name, tc := range map[string]struct {
		estimate, exact, other int
		fits                   bool
		pages, large           int64
	}{
		"smaller":                   {estimate: 30, exact: 10, fits: true, large: 10},
		"slightly larger":           {estimate: 16, exact: 18, other: 24, fits: true, large: 40},
		"larger, with free memory":  {estimate: 10, exact: 30, fits: true, large: 30},
		"larger, with none":         {estimate: 10, exact: 30, other: 20, large: 20},
		"a page that is no page":    {estimate: 2, exact: 30, fits: true, large: 30},
		"a page above the capacity": {estimate: 8, exact: 500, other: 10, large: 10},
	} {
		b := newBudget()
		require.True(t, b.large.TryAcquire(int64(tc.other)*mib))
		r, err := b.Reserve(t.Context(), (&connection{}).claim(tc.estimate))
		require.NoError(t, err)
		require.Equal(t, tc.fits, r.Resize(int64(tc.exact)*mib), name)
		require.Equal(t, []int64{tc.pages * mib, tc.large * mib}, []int64{b.pages.Used(), b.large.Used()}, name)
		r.Release()
		require.EqualValues(t, tc.other*mib, b.pages.Used()+b.large.Used(), name)
	}
}

func TestStalledClientsDoNotBlockOthers(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, first, second, third := newBudget(), connect(1), connect(2), connect(3)
		held, _ := first.send(t, b, 40)
		defer held.Free()
		alsoHeld, waited := second.send(t, b, 40)
		defer alsoHeld.Free()
		require.Equal(t, unsent.CheckInterval+unsent.OverdueAfter, waited)

		pass(time.Minute)
		require.False(t, first.evicted.Load() || second.evicted.Load(), "no client is closed while none waits")
		parts, waited := third.send(t, b, 40)
		require.LessOrEqual(t, waited, 2*unsent.CheckInterval)
		synctest.Wait()
		require.True(t, second.evicted.Load())
		parts.Free()

		first.Ended()
		pass(unsent.CheckInterval)
		require.Zero(t, b.large.Used()+b.Tracker.Overdue.Used())
	})
}

func TestAConnectionThatReadsIsNotClosed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, slow, other := newBudget(), connect(1), connect(2)
		first, _ := slow.send(t, b, 40)
		second, _ := slow.send(t, b, 40)
		go func() {
			for _, part := range append(first, second...) { // the second response makes no progress for 20 s
				time.Sleep(time.Second / 2 / steps)
				part.Free()
			}
		}()
		parts, waited := other.send(t, b, 40)
		require.Greater(t, waited, 2*unsent.PauseLeast)
		require.False(t, slow.evicted.Load())
		parts.Free()
		pass(time.Minute)
	})
}

func TestOnlyAReaderThatHasStoppedIsClosed(t *testing.T) {
	for name, read := range map[string]func(c *connection, step int, parts mem.BufferSlice){
		"a part at a time": func(_ *connection, step int, parts mem.BufferSlice) {
			parts[step].Free()
			parts[step] = mem.SliceBuffer(nil)
		},
		"without freeing a part": func(c *connection, _ int, _ mem.BufferSlice) { c.Progress() },
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				b, slow := newBudget(), connect(1)
				require.True(t, b.Tracker.Overdue.TryAcquire(b.Tracker.Overdue.Capacity()))
				parts, _ := slow.send(t, b, 40)
				defer parts.Free()
				go func() {
					if r, err := b.Reserve(t.Context(), connect(2).claim(40)); err == nil {
						r.Release()
					}
				}()
				for step, pauseS := range []int{4, 4, 7, 14, 28, 29, 1} {
					pass(time.Duration(pauseS) * time.Second)
					read(slow, step, parts)
				}
				pass(unsent.PauseMost - time.Second)
				require.False(t, slow.evicted.Load())
				pass(2 * time.Second)
				require.True(t, slow.evicted.Load())
			})
		})
	}
}

func TestASharedResponseIsReservedOnce(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, fast, stalled, gone := newBudget(), connect(1), connect(2), connect(3)
		require.True(t, b.Tracker.Overdue.TryAcquire(b.Tracker.Overdue.Capacity()))
		r, err := b.Reserve(t.Context(), fast.claim(30))
		require.NoError(t, err)
		for range 30 {
			r.Append(onePart)
		}
		r.Send(&fast.Conn).Free()
		slowly, never := r.Send(&stalled.Conn), r.Send(&gone.Conn)
		r.Release()
		slowly[:2*steps].Free()
		require.EqualValues(t, 30*mib, b.large.Used())

		gone.Ended()
		pass(2 * unsent.CheckInterval)
		never.Free() // a late Free must not count twice
		require.EqualValues(t, 28*mib, b.large.Used())

		other, _ := connect(4).send(t, b, 40)
		synctest.Wait()
		require.Equal(t, []bool{false, true}, []bool{fast.evicted.Load(), stalled.evicted.Load()})
		other.Free()
		slowly[2*steps:].Free()
		require.Zero(t, b.large.Used())
	})
}

func TestAdoptedResponses(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, stopped, reading := newBudget(), connect(1), connect(2)
		send := func(c *connection) mem.BufferSlice {
			r := b.Adopt(make([]byte, 30*mib))
			defer r.Release()
			return r.Send(&c.Conn)
		}
		unread := send(stopped)
		defer unread.Free()
		pass(time.Minute)
		require.False(t, stopped.evicted.Load(), "there is room for its response")

		parts := send(reading)
		require.Equal(t, 30*mib, parts.Len())
		require.EqualValues(t, 60*mib, b.Tracker.Overdue.Used())
		for _, part := range parts[:len(parts)-1] {
			pass(time.Second / steps)
			part.Free()
		}
		require.True(t, stopped.evicted.Load())
		require.False(t, reading.evicted.Load())
		require.EqualValues(t, 30*mib, b.Tracker.Overdue.Used(), "the last part keeps the whole buffer")
		parts[len(parts)-1].Free()
		require.Zero(t, b.Tracker.Overdue.Used())
	})
}

// gRPC sends a frame of each response in turn, so none of them ends for a long time.
func TestAClientThatReadsManyResponsesAtOnceIsNotClosed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, slow := NewBudget(memory.NewBudget(64*mib), nil), connect(1)
		require.True(t, b.Tracker.Overdue.TryAcquire(b.Tracker.Overdue.Capacity()))
		var readers []*mem.Reader
		for range b.medium.Capacity() / mib {
			parts, _ := slow.send(t, b, 1)
			readers = append(readers, parts.Reader())
			parts.Free()
		}
		granted := make(chan error)
		go func() {
			_, err := b.Reserve(t.Context(), connect(2).claim(1))
			granted <- err
		}()
		synctest.Wait()
		require.False(t, b.BeginUnreserved())
		for readers[0].Remaining() > 0 {
			for _, reader := range readers {
				pass(2 * time.Second)
				_, err := reader.Discard(unsent.StepBytes)
				require.NoError(t, err)
			}
		}
		require.NoError(t, <-granted)
		require.False(t, slow.evicted.Load())
		require.True(t, b.BeginUnreserved())
	})
}

func TestAStreamKeepsItsReservationUntilItsLastPageIsSent(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, c := newBudget(), connect(1)
		r, err := b.Reserve(t.Context(), c.claim(20))
		require.NoError(t, err)
		r.SendPage(&c.Conn, onePart).Free()
		require.EqualValues(t, 20*mib, b.large.Used())

		pass(unsent.OverdueAfter)
		last := r.SendPage(&c.Conn, onePart)
		require.Equal(t, []int64{0, 20 * mib}, []int64{b.large.Used(), b.Tracker.Overdue.Used()},
			"a long stream makes room for others")
		r.Release()
		require.EqualValues(t, mib, b.Tracker.Overdue.Used())
		last.Free()
		require.Zero(t, b.Tracker.Overdue.Used())
	})
}

func TestMemoryReturnsIfThePartsAreDropped(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		b, c := newBudget(), connect(1)
		free := func() bool {
			runtime.GC()
			return b.large.Used()+b.Tracker.Overdue.Used() == 0
		}
		parts, _ := c.send(t, b, 20)
		require.Never(t, free, 5*unsent.CheckInterval/2, unsent.CheckInterval)
		runtime.KeepAlive(parts)
		require.Eventually(t, free, time.Minute, unsent.CheckInterval)
		require.False(t, c.evicted.Load())
	})
}
