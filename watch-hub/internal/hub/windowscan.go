package hub

// startWindowScan starts a scan of the in-memory window at the oldest revision that a waiting registration
// needs. It reports whether a scan was started.
func (c *Core) startWindowScan() bool {
	if c.ready.len() == 0 {
		c.ready, c.late = c.late, c.ready
		for _, r := range c.ready.heap {
			r.place = placeReady
		}
	}
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		if r.covered >= c.window.Base() {
			c.windowScan = newCatchUpScan(0, r.covered)
			return true
		}
		// The window moved past r while it waited.
		c.ready.remove(r)
		c.place(r)
	}
	return false
}

// windowScanStep advances the window scan by one bounded step, and ends it if it is complete.
func (c *Core) windowScanStep() {
	p := c.windowScan
	if p.position < c.window.Base() {
		c.endWindowScan()
		return
	}
	i := c.window.After(p.position, c.position, c.limits.StepRevisions, c.limits.StepBytes)
	taken := 0
	for r := c.ready.first(); r != nil && r.covered < i.To; r = c.ready.first() {
		if taken == c.limits.StepRegistrations {
			return // add all registrations before matching the interval
		}
		taken++
		c.ready.remove(r)
		if r.stream.queue.MustPause(r.id) {
			c.place(r)
			continue
		}
		p.add(r)
	}
	c.scanStep(p, i)
	if p.position >= c.position || len(p.regs) == 0 {
		c.endWindowScan()
	}
}

// endWindowScan reschedules the window scan's registrations; those that have caught up become live, between
// two intervals. If there are too many for one step, the window scan continues with the remainder.
func (c *Core) endWindowScan() {
	placed := 0
	for r := range c.windowScan.regs {
		if placed == c.limits.StepRegistrations {
			return
		}
		placed++
		c.leave(r)
		c.place(r)
	}
	c.windowScan = nil
	// Registrations that this window scan did not reach wait for the next one, together with the late
	// ones.
	for r := c.ready.first(); r != nil; r = c.ready.first() {
		c.ready.remove(r)
		r.place = placeLate
		c.late.add(r)
	}
}
