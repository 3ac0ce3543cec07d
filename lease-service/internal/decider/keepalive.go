package decider

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
)

// Verdict is what to answer about a lease now.
type Verdict uint8

// The verdicts.
const (
	// Known: a keepalive renewed the lease; a question for its rest has an answer.
	Known Verdict = iota
	// NotOwner: another instance owns it under the newest view known here.
	NotOwner
	// Unknown: there is no such lease in the table. That must be proved by a read that begins after the question arrived.
	Unknown
	// Wait: nothing may be said now; ask again when something changed.
	Wait
)

// KeepAlive renews a lease at now and gives its TTL in seconds if the verdict is Known.
func (c *Core) KeepAlive(now time.Duration, id int64) (Verdict, int64) {
	lease, verdict := c.judge(now, id)
	if verdict != Known {
		return verdict, 0
	}
	if lease.State != expiry.Live {
		return Wait, 0
	}
	if held := c.handover.awaitsJoiner(now, id); held || lease.RemainingS > 0 || lease.Recording {
		// A checkpoint is cleared before a keepalive is acknowledged, because the next owner would rely on it. The lease must not run
		// out while its keepalive waits here.
		if !held {
			c.clears[id] = true
		}
		c.clocks.Start(id, now+retryGrace)
		return Wait, 0
	}
	c.clocks.Renew(id, expiry.Deadline(now, lease.TTLS))
	return Known, lease.TTLS
}

// Remaining gives the rest of a lease in whole seconds if the verdict is Known.
func (c *Core) Remaining(now time.Duration, id int64) (Verdict, int64) {
	lease, verdict := c.judge(now, id)
	if verdict != Known {
		return verdict, 0
	}
	// The deadline may lie later than the TTL says, for what a former owner may have acknowledged; a client is told no more
	// than a fresh renewal would give it.
	return Known, min(restS(now, lease.Deadline), max(0, lease.TTLS-1))
}

// judge says whether anything may be said about a lease at now.
func (c *Core) judge(now time.Duration, id int64) (expiry.Lease, Verdict) {
	lease, ok := c.clocks.Get(id)
	if !ok || lease.State == expiry.Foreign {
		owner, known := c.history.Owner(id)
		switch {
		case !c.loaded || !known:
			return lease, Wait
		case owner != c.self:
			return lease, NotOwner
		case !ok:
			return lease, Unknown
		}
		return lease, Wait
	}
	switch {
	case lease.State == expiry.Gone:
		return lease, Unknown
	case !c.Current(now):
		return lease, Wait
	}
	return lease, Known
}

// behind says whether the table lacks what had happened when the last heartbeat was confirmed. So a lease that was revoked behind the
// owner's back is acknowledged for no longer than the right that a heartbeat from before the revoke gave.
func (c *Core) behind() bool { return c.sequence < c.right.Sequence() }

// Current tells whether the instance has the right to acknowledge and a table that is not behind it.
func (c *Core) Current(now time.Duration) bool { return c.Holds(now) && !c.behind() }
