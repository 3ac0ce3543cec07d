package decider

import (
	"iter"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// recentMax limits the remembered events of other owners, and recentFor their age. A dead owner
	// is detected in about half that time.
	recentMax = 4096
	recentFor = 4 * timing.T
)

// Event is a lease event for this instance to publish.
type Event struct {
	Kind     leasev1.Kind
	Lease    int64
	Sequence uint64
	TTLS     int64
	// RemainingS is the remaining TTL in whole seconds.
	RemainingS int64
	Revision   int64
	// Span is the span context of the write that caused the event, or empty if it is not traced.
	Span []byte
}

// recentEvent is an event that another instance should publish.
type recentEvent struct {
	Event
	at    time.Duration
	owner assignment.Identity
}

// recent is a ring buffer of the last recentMax events of leases that other instances own. Stale events stay
// until they are overwritten.
type recent struct {
	events []recentEvent
	oldest int // index of the oldest event once the ring is full
}

func (r *recent) add(event recentEvent) {
	if len(r.events) < recentMax {
		r.events = append(r.events, event)
		return
	}
	r.events[r.oldest] = event
	r.oldest = (r.oldest + 1) % recentMax
}

// all iterates over the events, oldest first.
func (r *recent) all() iter.Seq[*recentEvent] {
	return func(yield func(*recentEvent) bool) {
		for i := range r.events {
			if !yield(&r.events[(r.oldest+i)%len(r.events)]) {
				return
			}
		}
	}
}

// remember stores an event that another instance should publish.
func (r *recent) remember(views *assignment.Memberships, now time.Duration, event Event) {
	if owner, ok := views.Owner(event.Lease); ok {
		r.add(recentEvent{event, now, owner})
	}
}

// inherited appends the recent events of leases that this instance has taken over from departed owners,
// because those owners may have died before publishing them.
func (r *recent) inherited(
	views *assignment.Memberships, since time.Duration, view *feedv1.View, events []Event,
) []Event {
	for recent := range r.all() {
		departed := slices.ContainsFunc(view.GetDeparted(), func(d *feedv1.Departed) bool {
			return d.GetName() == recent.owner.Name && d.GetIncarnation() == recent.owner.Incarnation
		})
		if departed && recent.at >= since && views.Mine(recent.Lease) {
			events = append(events, recent.Event)
		}
	}
	return events
}
