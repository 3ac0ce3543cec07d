package revtime

// jumpMinMs is the largest difference between clocks that does not count as a jump. It is more than the usual delay
// between a proposal and its apply, which a follower cannot distinguish from a difference between clocks.
const jumpMinMs = 2000

// Stamp is a reading of the cluster's clock. The zero Stamp means that there is none.
type Stamp struct {
	// UnixMs is the wall clock, and JumpsMs the sum of the jumps that it has made.
	UnixMs, JumpsMs int64
}

// Clock detects the jumps between the stamps that a member has seen and its own wall clock. The zero Clock has seen
// none.
type Clock struct {
	jumpsMs int64 // of the last stamp
	// originMs is the cluster's clock without its jumps, minus the member's uptime. Stamps arrive late, so it is only
	// a lower bound, unless fresh is set.
	originMs    int64
	seen, fresh bool
}

// Observe records a stamp that the member saw at the given uptime. fresh says that the stamp has just been made, and
// does not come from a backlog.
func (c *Clock) Observe(s Stamp, uptimeMs int64, fresh bool) {
	if origin := s.UnixMs - s.JumpsMs - uptimeMs; !c.seen || origin > c.originMs {
		c.originMs = origin
	}
	c.jumpsMs, c.seen, c.fresh = s.JumpsMs, true, c.fresh || fresh
}

// Read returns the stamp for the member's own wall clock and uptime.
func (c *Clock) Read(unixMs, uptimeMs int64) Stamp {
	s := Stamp{UnixMs: unixMs, JumpsMs: c.jumpsMs}
	if jump := unixMs - c.jumpsMs - uptimeMs - c.originMs; c.seen && (jump < -jumpMinMs || c.fresh && jump > jumpMinMs) {
		s.JumpsMs += jump
	}
	return s
}
