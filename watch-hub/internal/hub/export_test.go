package hub

import "fmt"

// Places shows what waits where.
func Places(c *Core) string {
	parked := 0
	for _, st := range c.streams {
		parked += len(st.parked)
	}
	return fmt.Sprintf("unplaced %d future %d ready %d late %d behind %d again %d parked %d sweep %+v passes %d", len(c.unplaced), c.futures.len(),
		c.ready.len(), c.late.len(), c.near.behind.len()+c.far.behind.len(), len(c.again), parked, c.windowScan, len(c.scans))
}

// Dropped counts the deliveries that outgrew their room.
func Dropped(c *Core) int { return c.dropped }

// Holds reports whether anything is accounted as waiting for previous values.
func Holds(c *Core) bool {
	for _, st := range c.streams {
		if st.heldBytes != 0 || st.pastBytes != 0 || st.excess != 0 || st.whole != nil {
			return true
		}
	}
	return len(c.previous.waiters) > 0
}
