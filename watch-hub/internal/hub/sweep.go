package hub

// startSweep begins a sweep at the lowest covered position of those that wait for one.
func (c *Core) startSweep() bool {
	if c.ready.len() == 0 {
		c.ready, c.late = c.late, c.ready
		for _, r := range c.ready.heap {
			r.place = placeReady
		}
	}
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		if r.covered >= c.window.Base() {
			c.sweep = newPass(0, r.covered)
			return true
		}
		// The window has moved on while it waited.
		c.ready.remove(r)
		c.place(r)
	}
	return false
}

// sweepStep takes the sweep a bounded step on, and to its end if that is reached.
func (c *Core) sweepStep() {
	p := c.sweep
	if p.position < c.window.Base() {
		c.endSweep()
		return
	}
	i := c.window.After(p.position, c.position, c.limits.StepRevisions, c.limits.StepBytes)
	taken := 0
	for r := c.ready.first(); r != nil && r.covered < i.To; r = c.ready.first() {
		if taken == c.limits.StepRegistrations {
			return // nothing is matched before all are in
		}
		taken++
		c.ready.remove(r)
		if r.stream.queue.Lagging() {
			c.place(r)
			continue
		}
		p.add(r)
	}
	c.passStep(p, i)
	if p.position >= c.position || len(p.regs) == 0 {
		c.endSweep()
	}
}

// endSweep places the sweep's registrations: those that have everything join, between two intervals. Where there are too many for one
// step the sweep goes on with the others.
func (c *Core) endSweep() {
	placed := 0
	for r := range c.sweep.regs {
		if placed == c.limits.StepRegistrations {
			return
		}
		placed++
		c.leave(r)
		c.place(r)
	}
	c.sweep = nil
	// What waited for this sweep from behind its end waits for the next one, with those that came too late.
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		c.ready.remove(r)
		r.place = placeLate
		c.late.add(r)
	}
}
