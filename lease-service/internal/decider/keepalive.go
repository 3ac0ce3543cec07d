package decider

import (
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// Verdict determines the response to a request about a lease.
type Verdict uint8

// The verdicts.
const (
	// Known means that the request succeeded: the lease was renewed or its TTL is available.
	Known Verdict = iota
	// NotOwner means that another instance owns the lease in the newest known view.
	NotOwner
	// Unknown means that the lease is not in the table. The caller must confirm that with a
	// linearizable read that begins after the request arrived.
	Unknown
	// Wait means that there is no answer yet. The caller retries after a state change.
	Wait
)

// KeepAlive renews a lease at now and returns its TTL in seconds if the verdict is Known. arrived must have been
// read from the clock after the keepalive arrived.
func (c *Core) KeepAlive(now, arrived time.Duration, id int64) (Verdict, int64) {
	lease, verdict := c.judge(now, id)
	if verdict == Known && !c.ownership.Covers(arrived) {
		verdict = Wait
	}
	if verdict == Wait && lease.State == expiry.Live && now < lease.Deadline {
		c.clocks.Start(id, now+c.timing.Of(retryGrace)) // its client is alive, so the lease must last until the retry
	}
	if verdict != Known {
		return verdict, 0
	}
	if lease.State != expiry.Live || c.paused() {
		return Wait, 0
	}
	if lease.RemainingS > 0 || lease.Recording {
		// A checkpoint is cleared before a keepalive is acknowledged, because the next owner would rely on it. The lease must not run
		// out while its keepalive waits here.
		c.clears[id] = true
		c.clocks.Start(id, now+c.timing.Of(retryGrace))
		return Wait, 0
	}
	c.checkOwner(id)
	c.clocks.Renew(id, expiry.Deadline(now, lease.TTLS))
	c.clocks.NoteRenewal(now, id, expiry.ByKeepAlive)
	return Known, lease.TTLS
}

// checkOwner asserts that this instance owns a lease that it is about to renew or expire.
func (c *Core) checkOwner(id int64) {
	if invariants.Enabled {
		owner, known := c.memberships.Owner(id)
		invariants.Check(known && owner == c.self, "an instance acted on a lease that it does not own")
	}
}

// Remaining returns the remaining TTL of a lease in whole seconds if the verdict is Known. The lease may
// have ended unless Exists holds.
func (c *Core) Remaining(now time.Duration, id int64) (Verdict, int64) {
	lease, verdict := c.judge(now, id)
	if verdict != Known {
		return verdict, 0
	}
	// After a takeover the deadline may be more than a TTL away. Report no more than a fresh
	// renewal would give.
	return Known, min(remainingS(now, lease.Deadline), max(0, lease.TTLS-1))
}

// Exists reports whether a lease certainly exists at now, which must have been read from the clock after the request
// arrived. That needs all that the acknowledgement of a keepalive needs: a lease that is being revoked, or that
// another owner may have expired by its checkpoint, can be gone before this instance learns of it.
func (c *Core) Exists(now time.Duration, id int64) bool {
	lease, verdict := c.judge(now, id)
	return verdict == Known && c.ownership.Covers(now) && lease.State == expiry.Live && !c.paused() &&
		lease.RemainingS == 0 && !lease.Recording
}

// judge returns a lease and the verdict for a request about it at now, which is Known if it can be answered.
func (c *Core) judge(now time.Duration, id int64) (expiry.Lease, Verdict) {
	lease, ok := c.clocks.Get(id)
	if !ok || lease.State == expiry.Foreign {
		owner, known := c.memberships.Owner(id)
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

// Current reports whether the ownership lease is valid and the local lease table has reached the lease
// sequence of the last confirmed heartbeat. The second check covers a revoke that this instance has not seen:
// keepalives of that lease are acknowledged only while a heartbeat from before the revoke is valid.
func (c *Core) Current(now time.Duration) bool {
	return c.Holds(now) && c.sequence >= c.ownership.Sequence()
}
