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

// sampleInterval is how often the node samples at how much of its processors it uses.
const sampleInterval = time.Second

// load tells when a node has no processor time to spare: reads that others can answer are better sent there.
type load struct {
	busy bool
	// samples are those in a row that speak for the other state.
	samples int
}

// A node is busy from two samples in a row at which it used so much of its processors. Then each of three members or more answers its share of
// the reads, and it ceases to be busy when it has long used so little that it would not be busy again with the reads of all.
const (
	busyFrom     = 0.85
	busySamples  = 2
	spareBelow   = 0.25
	spareSamples = 15
)

// look takes in which share of the processors was used since the last look, and tells whether the state has changed.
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

// cpuTime is what this process has used.
func cpuTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Watch tells the proxies when this node is busy, and when no more.
func Watch(ctx context.Context, log *slog.Logger, setBusy func(bool)) error {
	var l load
	last, at := cpuTime(), time.Now()
	for clock.Pause(ctx, sampleInterval) == nil {
		used, now := cpuTime(), time.Now()
		if l.sample(float64(used-last) / float64(now.Sub(at)) / float64(runtime.GOMAXPROCS(0))) {
			log.DebugContext(ctx, "proxies are told where to read", "busy", l.busy)
			setBusy(l.busy)
		}
		last, at = used, now
	}
	return nil
}
