// Package load detects when a node is short of CPU, so that proxies send reads to other members.
package load

import (
	"context"
	"log/slog"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/clock"
)

// sampleInterval is how often CPU usage is sampled.
const sampleInterval = time.Second

// load is the busy state, with hysteresis.
type load struct {
	busy bool
	// samples counts the consecutive samples that indicate the other state.
	samples int
}

// A node becomes busy after busySamples consecutive samples with a CPU share of at least busyFrom. Reads are
// then spread over three or more members, which lowers its usage. So it stays busy until spareSamples
// consecutive samples are below spareBelow, which is low enough to take all reads back.
const (
	busyFrom     = 0.85
	busySamples  = 2
	spareBelow   = 0.25
	spareSamples = 15
)

// sample records the share of CPU used since the last sample and reports whether the state changed.
func (l *load) sample(used float64) (changed bool) {
	needed := busySamples
	if l.busy {
		needed = spareSamples
	}
	if l.busy && used >= spareBelow || !l.busy && used < busyFrom {
		l.samples = 0
		return false
	}
	if l.samples++; l.samples < needed {
		return false
	}
	l.busy, l.samples = !l.busy, 0
	return true
}

// CPUTime returns the CPU time used by this process, divided by the number of CPUs that it may use.
func CPUTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano()+u.Stime.Nano()) / time.Duration(runtime.GOMAXPROCS(0))
}

// Watch calls setBusy whenever the state changes, until ctx ends.
func Watch(ctx context.Context, log *slog.Logger, setBusy func(bool)) error {
	var l load
	last, at := CPUTime(), time.Now()
	for clock.Pause(ctx, sampleInterval) == nil {
		used, now := CPUTime(), time.Now()
		if l.sample(float64(used-last) / float64(now.Sub(at))) {
			log.DebugContext(ctx, "CPU load state changed", "busy", l.busy)
			setBusy(l.busy)
		}
		last, at = used, now
	}
	return nil
}
