package decider

import (
	"math"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// TickEvery is the longest time between two calls of Tick, except after Sleep.
const TickEvery = 100 * time.Millisecond

// Decision is a set of leases to expire, with the epoch and the lease sequence at which that was
// decided. It does not apply to leases granted later with the same IDs.
type Decision struct {
	Epoch    uint64
	Sequence uint64
	IDs      []int64
}

// Tick advances time and reports whether the tick was late by more than the drift margin. A late
// tick invalidates the ownership lease until another heartbeat is confirmed, because a process that
// was paused cannot trust its clock.
func (c *Core) Tick(now time.Duration) (late bool) {
	late = c.ticked > 0 && now-c.ticked > TickEvery+c.ownership.Margin(c.memberships.Removal())
	c.ticked = now
	if late {
		c.ownership.Void(now)
	}
	return late
}

// Sleep reports whether the caller may stop calling Tick until a lease is known, which is the case while there is
// none. The next tick is then not late, and an outage before it restarts no lease.
func (c *Core) Sleep() bool {
	if c.Known() > 0 {
		return false
	}
	c.ticked, c.access = 0, assignment.Access{}
	return true
}

// Decide selects up to limit overdue leases to expire. It selects none without the ownership lease,
// or while the table is behind the last confirmed heartbeat: an overdue ID may have been granted
// again, and the decision would be rejected. Nor does it during an import or behind a fence.
func (c *Core) Decide(now time.Duration, limit int) Decision {
	if !c.loaded || !c.Current(now) || c.paused() {
		return Decision{}
	}
	due := c.clocks.Due(now, limit)
	for _, id := range due {
		c.checkOwner(id)
	}
	return Decision{Epoch: c.Epoch(), Sequence: c.sequence, IDs: due}
}

// SetGrace makes Decide spare the leases that are overdue by less than grace; see assignment.Contact. While no
// proxy is running it spares all, unless this instance is stopping: the last proxy may be that of its own process.
func (c *Core) SetGrace(grace time.Duration) {
	if c.access.Closed() && !c.handover.leaving {
		grace = math.MaxInt64
	}
	c.clocks.Grace = grace
}

// Standing reports whether a decision was made in the current membership epoch, and so still needs an
// outcome. One from another epoch was or will be rejected.
func (c *Core) Standing(d Decision) bool { return d.Epoch == c.Epoch() }

// Outcome applies the outcomes of a decision, which are in the order of its IDs.
func (c *Core) Outcome(now time.Duration, d Decision, outcomes []consensusv1.ExpireOutcome) {
	if !c.Standing(d) {
		return
	}
	for i, id := range d.IDs {
		if i >= len(outcomes) {
			return
		}
		// A lease granted since the decision is a different one, and may have its own decision in
		// flight.
		lease, ok := c.clocks.Get(id)
		same := ok && lease.Granted <= d.Sequence
		switch outcomes[i] {
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED, consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_FOUND:
			if same {
				c.clocks.Settle(id)
			}
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER:
			// The epoch may have changed, so nothing more may be acknowledged in this one.
			c.ownership.Void(now)
			if same && c.clocks.Undecide(id) {
				c.blocks.reapply(id)
			}
		case consensusv1.ExpireOutcome_EXPIRE_OUTCOME_UNSPECIFIED:
		}
	}
}

// Overdue estimates the number of leases that Decide could select at now. It includes some that
// were renewed.
func (c *Core) Overdue(now time.Duration) int { return c.clocks.Overdue(now) }

// Lease returns the local state of a lease and whether it is known.
func (c *Core) Lease(id int64) (expiry.Lease, bool) { return c.clocks.Get(id) }
