package decider

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
)

// paused reports whether another cluster decides when the leases end: the source of an import, or the cluster that
// has fenced this one. A renewal here would then protect nothing.
func (c *Core) paused() bool { return c.LeaseMembership().GetExpiryPaused() || c.ownership.Fenced() }

// restartAfterFence gives each lease its full TTL, because its client could renew it only at the other cluster. That
// one may acknowledge keepalives for one more removal timeout.
func (c *Core) restartAfterFence(now time.Duration) {
	c.clocks.Each(func(lease expiry.Lease) {
		deadline := expiry.Deadline(now+c.memberships.Removal(), lease.TTLS)
		c.clocks.SetLimit(lease.ID, deadline)
		if lease.State == expiry.Foreign {
			return
		}
		c.clocks.Start(lease.ID, deadline)
		if lease.RemainingS > 0 { // the next owner would rely on the checkpoint
			c.clears[lease.ID] = true
		}
	})
}
