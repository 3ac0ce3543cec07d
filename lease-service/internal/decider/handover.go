package decider

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
)

// handover is the state of a graceful stop, which passes the countdown of restarted leases on to their next owners.
type handover struct {
	// leaving is set once this instance shuts down.
	leaving bool
	// counted is when every checkpoint that this instance found at its start can be lowered by a second.
	counted time.Duration
}

// noteInherited examines the checkpoints of the first table.
func (c *Core) noteInherited() {
	c.clocks.Each(func(lease expiry.Lease) {
		if lease.RemainingS > 0 {
			rest := time.Duration(lease.InitialTTLS()-1) * time.Second
			c.handover.counted = max(c.handover.counted, lease.Limit-rest)
		}
	})
}

// PrepareLeave schedules checkpoints of this instance's leases that have been restarted since their last renewal.
// The others get none, so the next owner restarts them. Keepalives are still acknowledged.
//
// If wait is positive, the instance has run too briefly to lower the checkpoints that it started with, and a series
// of such runs would never end a lease. The caller should then wait for that long and call PrepareLeave again.
func (c *Core) PrepareLeave(now time.Duration) (wait time.Duration) {
	c.handover.leaving = true
	c.planCheckpoints(now)
	if c.HandoverPending() == 0 {
		return 0
	}
	return c.handover.counted - now
}

// HandoverPending returns the number of leases whose checkpoint or expiry PrepareLeave still waits for.
func (c *Core) HandoverPending() int { return c.clocks.Leaving() }

// planCheckpoints schedules earlier checkpoints of this instance's restarted leases when the membership has changed
// or is about to.
func (c *Core) planCheckpoints(now time.Duration) {
	c.clocks.Each(func(lease expiry.Lease) {
		switch {
		case lease.State == expiry.Foreign || c.clocks.Fresh(lease.ID):
		case c.handover.leaving:
			c.clocks.Raise(now, lease.ID, expiry.Leaving)
		case lease.RemainingS > 0:
			c.clocks.Raise(now, lease.ID, expiry.Moved)
		}
	})
}
