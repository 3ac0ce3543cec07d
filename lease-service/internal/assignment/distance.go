package assignment

import (
	"slices"
	"time"
)

// The distance is the fastest of the last tripsMax round trips, and of at least tripsMin, so that load does not
// pass for distance.
const tripsMin, tripsMax = 6, 60

// Distance estimates the round trip to the leader. The zero value is ready to use.
type Distance struct {
	leader string
	trips  []time.Duration
	// shortest is the estimate, if known is set.
	shortest time.Duration
	known    bool
}

// Observe records a round trip to the leader at an address. After a change of leader, the estimate falls at once,
// and rises only when there are enough round trips to the new one.
func (d *Distance) Observe(leader string, trip time.Duration) {
	if leader != d.leader {
		d.leader, d.trips = leader, nil
	}
	d.trips = append(d.trips[max(0, len(d.trips)+1-tripsMax):], max(trip, 0))
	if shortest := slices.Min(d.trips); len(d.trips) >= tripsMin {
		d.shortest, d.known = shortest, true
	} else {
		d.shortest = min(d.shortest, shortest)
	}
}

// RoundTrip returns the estimate; ok is false until there is one.
func (d *Distance) RoundTrip() (trip time.Duration, ok bool) { return d.shortest, d.known }
