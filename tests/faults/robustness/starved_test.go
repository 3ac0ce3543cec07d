package robustness

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// awaitTick takes scale ticks on an idle machine, and longer while goroutines have to wait for a CPU.
func awaitTick(scale time.Duration) {
	const wakeups = 4
	for range wakeups * scale {
		time.Sleep(tick / wakeups)
	}
}

// starvation measures how long the kernel has kept the servers' runnable threads waiting. One server can starve while
// the test itself runs.
type starvation struct {
	scale  time.Duration
	waited map[string]time.Duration // by thread
	share  atomic.Value             // float64
}

// watchStarvation measures the processes of a system until the test ends.
func watchStarvation(t *testing.T, of *system) *starvation {
	t.Helper()
	s := &starvation{scale: of.scale}
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		for last := time.Now(); clock.Pause(t.Context(), probeEvery*s.scale) == nil; last = time.Now() {
			var pids []int
			for _, name := range of.Running() {
				pids = append(pids, of.PID(t, name))
			}
			s.share.Store(min(float64(s.measure(pids))/float64(time.Since(last)), 1))
		}
	})
	return s
}

// current returns the share of the time for which a server has recently waited.
func (s *starvation) current() float64 {
	share, _ := s.share.Load().(float64) // 0 before the first measurement
	return share
}

// withTimeout is like context.WithTimeout, but counts ticks as the monitor does. Some of each tick always counts, so
// that a cluster that keeps all CPUs busy still times out.
func (s *starvation) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	const leastCounted = 0.1
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for timeout *= s.scale; timeout > 0 && ctx.Err() == nil; {
			awaitTick(1)
			timeout -= time.Duration(max(1-s.current(), leastCounted) * float64(tick))
		}
	}()
	return ctx, cancel
}

// measure returns the longest time that a thread of the processes has waited since the previous call.
func (s *starvation) measure(pids []int) (longest time.Duration) {
	before := s.waited
	s.waited = map[string]time.Duration{}
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/task/", pid)
		threads, _ := os.ReadDir(dir) // the process may have exited
		for _, thread := range threads {
			var ran, waited time.Duration
			text, _ := os.ReadFile(dir + thread.Name() + "/schedstat")
			_, _ = fmt.Sscan(string(text), &ran, &waited)
			s.waited[thread.Name()], longest = waited, max(longest, waited-before[thread.Name()])
		}
	}
	return longest
}
