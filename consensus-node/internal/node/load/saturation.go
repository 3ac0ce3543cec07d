package load

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// checkInterval is the sampling interval. The kernel counts in hundredths of a second.
const checkInterval = 200 * time.Millisecond

// saturation judges a set of CPUs. The hysteresis is needed because batching, and clients that pause
// briefly, leave them slightly idle.
var saturation = detector{busyFrom: 0.9, busySamples: 1, spareBelow: 0.75, spareSamples: 3}

// Times holds the cumulative busy and idle time of a set of CPUs, in seconds.
type Times struct{ BusyS, IdleS float64 }

// Meter tracks the utilization of a set of CPUs. It samples only while it is being queried, so it never
// wakes an idle process. On systems without CPU statistics it never reports saturation.
type Meter struct {
	times     func() Times
	asked     chan struct{} // capacity 1
	saturated atomic.Bool
}

// NewMeter returns a Meter that samples times, which is normally OfAllowed.
func NewMeter(times func() Times) *Meter { return &Meter{times: times, asked: make(chan struct{}, 1)} }

// Saturated reports whether the CPUs were recently saturated. It does not block. After a period
// without calls it returns false for the first 200 ms.
func (m *Meter) Saturated() bool {
	await.Notify(m.asked)
	return m.saturated.Load()
}

// Run samples the CPUs on demand until the context ends.
func (m *Meter) Run(ctx context.Context) error {
	for {
		select {
		case <-m.asked:
			m.follow(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

// follow samples until an interval passes without a call to Saturated.
func (m *Meter) follow(ctx context.Context) {
	defer m.saturated.Store(false)
	state := saturation
	for last := m.times(); clock.Pause(ctx, checkInterval) == nil; {
		select {
		case <-m.asked:
		default:
			return
		}
		now, used := m.times(), 0.0
		if busy, idle := now.BusyS-last.BusyS, now.IdleS-last.IdleS; busy > 0 {
			used = busy / (busy + max(idle, 0))
		}
		state.sample(used)
		m.saturated.Store(state.busy)
		last = now
	}
}
