package watch

// check is a watch that gets no events until a barrier from a quorum is done. Either withheld or created is set.
type check struct {
	withheld *withheld
	// created is a new watch whose permission may have been revoked, or whose start revision may be compacted.
	created *Watch
	fromNow bool
}

// AwaitingCheck returns the number of watches that wait for Checked. A barrier from a quorum that is started
// after this call is valid for all of them.
func (c *Core) AwaitingCheck() int { return len(c.checks) }

// Checked continues the first n watches that wait for a barrier from a quorum. The caller must first have passed the
// rights as of that barrier to SetRights.
func (c *Core) Checked(n int, barrier Barrier) {
	done := c.checks[:n]
	for _, check := range done {
		switch {
		case check.withheld != nil:
			c.resolve(check.withheld, barrier.CompactRevision)
		case check.created.state == canceled:
		case check.fromNow: // its created response must keep the revision after which it starts
			c.enter(check.created, registered)
		default:
			c.begin(check.created, &barrier)
		}
	}
	clear(done)
	c.checks = dropFirst(c.checks, n)
}
