package sim

import (
	"errors"
	"fmt"
	"os"
	"runtime/pprof"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

const (
	// stallTimeout is the real time in which simulated time must advance by a second.
	stallTimeout = 2 * time.Minute
	// lifetime is the simulated time after which a test counts as stuck.
	lifetime = 2 * time.Hour
)

// watchForStalls ends the process with a goroutine dump if simulated time stands still, as it does while a
// goroutine spins or waits for something outside the world, or if the test waits forever. The caller runs the
// result in a goroutine of the bubble.
func watchForStalls() (progress func()) {
	abort := func(reason string) {
		fmt.Println(reason)
		_ = pprof.Lookup("goroutine").WriteTo(os.Stdout, 1)
		os.Exit(1)
	}
	var seconds atomic.Int64
	parent := os.Getppid()
	go func() {
		for last, since := int64(0), time.Now(); ; time.Sleep(time.Second) {
			if os.Getppid() != parent {
				os.Exit(1)
			}
			if now := seconds.Load(); now != last {
				last, since = now, time.Now()
			} else if time.Since(since) > stallTimeout {
				abort(fmt.Sprintf("simulated time has stood still for %v", stallTimeout))
			}
		}
	}()
	return func() {
		for seconds.Add(1) < int64(lifetime/time.Second) {
			time.Sleep(time.Second)
		}
		abort(fmt.Sprintf("the test has not ended after %v of simulated time", lifetime))
	}
}

// SaveGoroutines writes the stacks of all simulated processes to a file that outlives the test, and logs its path.
func SaveGoroutines(t *testing.T) {
	t.Helper()
	file, err := os.CreateTemp("", "holdfast-goroutines-*.txt") //nolint:usetesting // it outlives the test
	if assert.NoError(t, err) {
		assert.NoError(t, errors.Join(pprof.Lookup("goroutine").WriteTo(file, 1), file.Close()))
		t.Log("the goroutines are in", file.Name())
	}
}
