package decider

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// outage is the minimum time for which the instance must be unable to acknowledge keepalives before that
	// counts as an outage. A keepalive waits out a shorter one.
	outage = timing.T
	// restartGainMin is the least extension for which a lease uses up its one restart. A lease that would gain
	// less has just been renewed, probably between the end of the outage and the news of it.
	restartGainMin = timing.T / 4
)

// Observe records what the consensus nodes report at now. Call it before each Decide.
func (c *Core) Observe(now time.Duration, surroundings assignment.Surroundings) {
	interrupted, waited := c.access.Observe(now, surroundings)
	c.outages(now)
	if interrupted {
		c.compensate(now, now-waited)
	}
}

// outages tracks the start and end of periods in which no keepalive can be acknowledged, because
// the ownership lease has lapsed, the table is behind or no proxy is running.
func (c *Core) outages(now time.Duration) {
	ended, had := c.ownership.Until()
	switch able := c.Current(now) && !c.access.Closed(); {
	case !able && !c.out && had:
		c.out, c.outSince = true, min(now, ended)
	case able && c.out:
		c.out = false
		if now-c.outSince >= c.timing.Of(outage) {
			c.compensate(now, c.outSince)
		}
	}
}

// compensate extends the leases after an outage that lasted from since until now.
func (c *Core) compensate(now, since time.Duration) {
	c.clocks.Each(func(lease expiry.Lease) {
		c.restart(now, lease)
		if since < now {
			c.refund(now, since, lease)
		}
	})
}

// restart gives a lease of this instance its full TTL after an outage, unless that has already happened since
// its last renewal.
func (c *Core) restart(now time.Duration, lease expiry.Lease) {
	if full := expiry.Deadline(now, lease.TTLS); full-lease.Deadline >= c.timing.Of(restartGainMin) {
		c.clocks.Restart(now, lease.ID, full)
	}
}

// refund gives a lease back the time that it had left when an outage began. One that was overdue stays overdue.
func (c *Core) refund(now, since time.Duration, lease expiry.Lease) {
	full := expiry.Deadline(c.base(now, lease.ID), lease.InitialTTLS())
	extend := func(end time.Duration) time.Duration {
		if end > since && end < full { // a lease granted during the outage gets no more than its TTL
			return end + min(now-since, full-end)
		}
		return end
	}
	// Also extend the checkpointed end times of other owners' leases: this instance takes them over if
	// their owners did not survive the outage.
	c.clocks.SetLimit(lease.ID, extend(lease.Limit))
	if lease.State != expiry.Foreign {
		c.clocks.Start(lease.ID, extend(lease.Deadline))
	}
}
