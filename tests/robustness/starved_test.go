package robustness

import (
	"context"
	"fmt"
	"os"
	"time"
)

// awaitTick takes scale ticks on an idle machine, and longer while goroutines have to wait for a CPU.
func awaitTick(scale time.Duration) {
	const wakeups = 4
	for range wakeups * scale {
		time.Sleep(tick / wakeups)
	}
}

// stretchedTimeouts returns a function like context.WithTimeout that counts ticks of the given scale.
func stretchedTimeouts(scale time.Duration) func(context.Context, time.Duration) (context.Context, context.CancelFunc) {
	return func(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			for timeout *= scale; timeout > 0 && ctx.Err() == nil; timeout -= tick {
				awaitTick(1)
			}
		}()
		return ctx, cancel
	}
}

// starvation measures how long the kernel has kept runnable threads waiting. One server can starve while
// the test itself runs.
type starvation struct {
	waited map[string]time.Duration // by thread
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
