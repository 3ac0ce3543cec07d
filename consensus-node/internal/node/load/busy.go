package load

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// sampleInterval is how often CPU usage is sampled.
const sampleInterval = time.Second

// ownUsage judges this process. The reads of a busy node are spread over three or more members, which
// lowers its usage. So it stays busy until its usage is low enough to take all reads back.
var ownUsage = detector{busyFrom: 0.85, busySamples: 2, spareBelow: 0.25, spareSamples: 15}

// Watch calls setBusy whenever this process becomes or stops being busy, until ctx ends.
func Watch(ctx context.Context, log *slog.Logger, setBusy func(bool)) error {
	l, cpuTime := ownUsage, host.Current().CPUTime
	last, at := cpuTime(), time.Now()
	for clock.Pause(ctx, clock.Next(sampleInterval)) == nil {
		used, now := cpuTime(), time.Now()
		if l.sample(float64(used-last) / float64(now.Sub(at))) {
			log.DebugContext(ctx, "CPU load state changed", "busy", l.busy)
			setBusy(l.busy)
		}
		last, at = used, now
	}
	return nil
}
