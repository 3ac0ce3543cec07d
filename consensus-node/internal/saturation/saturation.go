// Package saturation tells whether the processors on which this process may run have time to spare, whoever takes it: a node that shares them
// with proxies and hubs is short of time long before it uses much itself.
//
// It looks only while somebody asks, so it wakes no idle process. Where the system does not tell, there is always time to spare.
package saturation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/clock"
)

// lookEvery is the time that is judged at once: the system counts in hundredths of a second.
const lookEvery = 200 * time.Millisecond

// Processors are saturated from when they were busy for one share of the time until they were for less than the other at spareLooks looks in a
// row: what is done about saturation leaves them a little idle, and so do clients that stand still for a moment.
const (
	saturatedFrom = 0.9
	spareBelow    = 0.75
	spareLooks    = 3
)

// Times are how long some processors have been busy and idle, in seconds since any moment.
type Times struct{ BusyS, IdleS float64 }

// Meter follows the times of some processors.
type Meter struct {
	times     func() Times
	asked     chan struct{} // capacity 1
	saturated atomic.Bool
}

// NewMeter makes a meter; times is OfAllowed, or what stands for it.
func NewMeter(times func() Times) *Meter { return &Meter{times: times, asked: make(chan struct{}, 1)} }

// Saturated tells whether the processors had no time to spare lately. It does not block. After a time in which nobody asked it says no for
// a fifth of a second.
func (m *Meter) Saturated() bool {
	select {
	case m.asked <- struct{}{}:
	default:
	}
	return m.saturated.Load()
}

// Run looks at the processors until the context ends.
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

// follow looks for as long as somebody asks between two looks.
func (m *Meter) follow(ctx context.Context) {
	defer m.saturated.Store(false)
	left := 0 // looks until they are saturated no more
	for last := m.times(); clock.Pause(ctx, lookEvery) == nil; {
		select {
		case <-m.asked:
		default:
			return
		}
		now, share := m.times(), saturatedFrom
		if left > 0 {
			share = spareBelow
		}
		busy, idle := now.BusyS-last.BusyS, now.IdleS-last.IdleS
		left = max(0, left-1)
		if busy > 0 && busy >= share*(busy+idle) {
			left = spareLooks
		}
		m.saturated.Store(left > 0)
		last = now
	}
}
