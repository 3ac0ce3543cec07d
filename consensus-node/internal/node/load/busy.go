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

// ownUsage judges this process. The reads of a busy node are spread over three or more members, which
// lowers its usage. So it stays busy until its usage is low enough to take all reads back.
var ownUsage = detector{busyFrom: 0.85, busySamples: 2, spareBelow: 0.25, spareSamples: 15}

// CPUTime returns the CPU time used by this process, divided by the number of CPUs that it may use.
func CPUTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano()+u.Stime.Nano()) / time.Duration(runtime.GOMAXPROCS(0))
}

// Watch calls setBusy whenever this process becomes or stops being busy, until ctx ends.
func Watch(ctx context.Context, log *slog.Logger, setBusy func(bool)) error {
	l := ownUsage
	last, at := CPUTime(), time.Now()
	for clock.Pause(ctx, clock.Next(sampleInterval)) == nil {
		used, now := CPUTime(), time.Now()
		if l.sample(float64(used-last) / float64(now.Sub(at))) {
			log.DebugContext(ctx, "CPU load state changed", "busy", l.busy)
			setBusy(l.busy)
		}
		last, at = used, now
	}
	return nil
}
