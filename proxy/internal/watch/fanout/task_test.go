package fanout

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// What is asked for while a turn ends is done, and no worker has two turns at the same time.
func TestWorkerMissesNothing(t *testing.T) {
	var w task
	var asked, done atomic.Int64
	var running atomic.Int32
	w.init(newWorkerPool(), func() (more, ok bool) {
		if running.Add(1) != 1 {
			panic("two turns at the same time")
		}
		defer running.Add(-1)
		done.Store(asked.Load())
		return false, true
	})
	for range 20_000 {
		asked.Add(1)
		w.wake()
		// The moment at which this is seen is the one at which the turn ends.
		for deadline := time.Now().Add(15 * time.Second); done.Load() != asked.Load(); runtime.Gosched() {
			require.True(t, time.Now().Before(deadline), "what was asked is not done")
		}
	}
	w.stop()
}

// A stopped worker does not run again, even if it is woken meanwhile.
func TestWorkerStops(t *testing.T) {
	c := newWorkerPool()
	for range 500 {
		var w task
		var over atomic.Bool
		w.init(c, func() (more, ok bool) {
			if over.Load() {
				panic("a turn after stop")
			}
			return true, true
		})
		var wakers sync.WaitGroup
		for range 3 {
			wakers.Go(func() {
				for range 20 {
					w.wake()
				}
			})
		}
		w.stop()
		over.Store(true)
		wakers.Wait()
	}
}

// A worker whose work is over has no turn any more, and does not hold up who stops it.
func TestWorkerEnds(t *testing.T) {
	var w task
	runs := 0
	w.init(newWorkerPool(), func() (more, ok bool) { runs++; return true, false })
	w.wake()
	w.stop()
	w.wake()
	w.stop()
	require.LessOrEqual(t, runs, 1)
}

// A worker that always has more to do does not hold up the others.
func TestBusyTasksAlternate(t *testing.T) {
	c := &workerPool{most: 1}
	var busy, other task
	runs := make(chan struct{})
	busy.init(c, func() (more, ok bool) { return true, true })
	other.init(c, func() (more, ok bool) { runs <- struct{}{}; return false, true })
	busy.wake()
	for range 100 {
		other.wake()
		select {
		case <-runs:
		case <-time.After(15 * time.Second):
			require.Fail(t, "it has no turn")
		}
	}
	busy.stop()
	other.stop()
}

// Turns that do not end hold up the others once, and for a moment, however many they are.
func TestStuckWorkersAreLeft(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c := &workerPool{most: 2}
		release := make(chan struct{})
		stuck := make([]task, 100)
		for i := range stuck {
			stuck[i].init(c, func() (more, ok bool) { <-release; return false, true })
			stuck[i].wake()
		}
		var quick task
		var runs atomic.Int64
		quick.init(c, func() (more, ok bool) { runs.Add(1); return false, true })
		quick.wake()
		synctest.Sleep(2 * stuckAfter)
		require.EqualValues(t, 1, runs.Load(), "the others hold it up")
		for n := range 10 {
			quick.wake()
			synctest.Wait()
			require.EqualValues(t, n+2, runs.Load(), "what is stuck was not replaced")
		}
		close(release)
		synctest.Wait()

		// Those that were stuck in a hand are not given one again soon.
		release = make(chan struct{})
		for i := range c.most {
			stuck[i].wake()
		}
		quick.wake()
		synctest.Wait()
		require.EqualValues(t, 12, runs.Load(), "they hold it up again")
		close(release)
		quick.stop()
		for i := range stuck {
			stuck[i].stop()
		}
		synctest.Sleep(2 * stuckAfter)
		require.Empty(t, c.workers)
		require.False(t, c.checking, "no check is scheduled while the workers are idle")
	})
}
