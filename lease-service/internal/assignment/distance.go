package assignment

import (
	"slices"
	"time"
)

// The distance comes from the last tripsMax round trips, and from at least tripsMin.
const tripsMin, tripsMax = 6, 60

// Distance estimates the round trip to the leader. The zero value is ready to use.
//
// Load must not pass for distance, or leases would move whenever CPUs are short. Distance delays every round trip
// equally, and load does not. The estimate therefore rises only to the fastest round trip less twice its lead over
// the median, and falls only to a round trip that was measured.
type Distance struct {
	leader string
	trips  []time.Duration
	// estimate counts if known is set.
	estimate time.Duration
	known    bool
}

// Observe records a round trip to the leader at an address. After a change of leader, the estimate falls at once,
// and rises only when there are enough round trips to the new one.
func (d *Distance) Observe(leader string, trip time.Duration) {
	if leader != d.leader {
		d.leader, d.trips = leader, nil
	}
	d.trips = append(d.trips[max(0, len(d.trips)+1-tripsMax):], max(trip, 0))
	sorted := slices.Sorted(slices.Values(d.trips))
	fastest, median := sorted[0], sorted[len(sorted)/2]
	if len(sorted) >= tripsMin {
		d.estimate, d.known = max(d.estimate, fastest-2*(median-fastest)), true
	}
	d.estimate = min(d.estimate, fastest)
}

// RoundTrip returns the estimate; ok is false until there is one.
func (d *Distance) RoundTrip() (trip time.Duration, ok bool) { return d.estimate, d.known }
