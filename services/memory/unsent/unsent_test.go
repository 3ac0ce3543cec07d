package unsent

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// client is a connection, and the owner of its messages.
type client struct {
	Conn
	stuckBytes int64
	awaited    bool
	written    atomic.Int64
	evicted    atomic.Bool
}

func newClient(stuckBytes int64, awaited bool) *client {
	c := &client{stuckBytes: stuckBytes, awaited: awaited}
	c.HangUp = func() error {
		c.evicted.Store(true)
		return nil
	}
	return c
}

func (c *client) Written(from, to int, _ bool) { c.written.Add(int64(to - from)) }
func (c *client) Yield() (int64, bool)         { return c.stuckBytes, c.awaited }

func (c *client) send(tracker *Tracker, size int) mem.BufferSlice {
	out, _ := tracker.Send(&c.Conn, [][]byte{make([]byte, size)}, c)
	return out
}

// untilEvicted calls each before every check, and returns the time until the client is evicted, or a minute.
func (c *client) untilEvicted(each func()) time.Duration {
	began := time.Now()
	for !c.evicted.Load() && time.Since(began) < time.Minute {
		each()
		synctest.Sleep(CheckInterval)
	}
	return time.Since(began)
}

func TestAPartIsWrittenOnlyAfterItsBytes(t *testing.T) {
	for _, sizes := range [][]int{{0}, {1}, {StepBytes}, {StepBytes + 1, 3}, {9, 0, 5 * StepBytes, 2000, 40_000, 0}} {
		var parts [][]byte
		for i, size := range sizes {
			parts = append(parts, bytes.Repeat([]byte{byte(i)}, size))
		}
		c := newClient(0, false)
		out, message := new(Tracker).Send(&c.Conn, parts, c)
		require.Equal(t, string(slices.Concat(parts...)), string(out.Materialize()))
		freed := 0
		for _, buffer := range out {
			freed += buffer.Len()
			buffer.Free()
			require.LessOrEqual(t, len(slices.Concat(parts[:c.written.Load()]...)), freed)
		}
		require.EqualValues(t, len(parts), c.written.Load())
		message.Abandon()
		require.EqualValues(t, len(parts), c.written.Load())
	}
}

// A client that stopped while there was room must not keep that room from others.
func TestAStoppedClientLosesItsOverdueResponse(t *testing.T) {
	const size = 100 << 10
	for name, tc := range map[string]struct {
		slow    *client
		evicted bool
	}{
		"no client waits":                     {newClient(size, false), false},
		"one waits":                           {newClient(size, true), true},
		"one waits for an oversized response": {newClient(size+1, true), false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				tracker, stopped := &Tracker{MovedBytesMax: size}, newClient(0, false)
				defer stopped.send(tracker, size).Free()
				defer tc.slow.send(tracker, size).Free()
				stopped.untilEvicted(tc.slow.Progress)
				require.Equal(t, tc.evicted, stopped.evicted.Load())
				require.False(t, tc.slow.evicted.Load())
			})
		})
	}
}

// How long a client may pause depends on what it has read, not on the size of what waits for it.
func TestOnlyReadingPostponesTheClose(t *testing.T) {
	const size = 8 * slowestBytesPerS
	testutil.Simulate(t, func(t *testing.T) {
		tracker, fresh, busy := &Tracker{}, newClient(size, true), newClient(size, true)
		defer fresh.send(tracker, size).Free()
		eventsOfAnotherStream := func() { fresh.send(tracker, StepBytes).Free() }
		require.Equal(t, CheckInterval+PauseLeast, fresh.untilEvicted(eventsOfAnotherStream))

		busy.send(tracker, size).Free()
		defer busy.send(tracker, size).Free()
		require.Equal(t, CheckInterval+8*time.Second, busy.untilEvicted(func() {}))
	})
}
