package expiry

import "time"

// Next returns the earliest time at which Due may return a lease; ok is false if no timer runs.
func (c *Clocks) Next() (at time.Duration, ok bool) {
	if c.heap.len == 0 {
		return 0, false
	}
	return c.in(0).key, true
}

// LeaseBytes is an upper bound on the memory per lease in a large table: a slot, heap and free list
// entries, and an entry in a map that may be less than half full. Small tables use more per lease,
// because these structures grow in steps.
const LeaseBytes = slotBytes + 8 + entryBytes*16/7 + 1
