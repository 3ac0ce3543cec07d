package decider

import (
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// retryGrace is how long a new owner keeps a checkpointed lease that is about to run out, so that a keepalive which waited for
	// the move can still arrive.
	retryGrace = timing.T * 7 / 10
	// retryGraceMax limits how long retryGrace can keep a lease alive after its checkpointed TTL has run out,
	// however often the lease changes owner.
	retryGraceMax = 2 * timing.T
)

// checkpointed applies a checkpoint, or its clearing, that was learned at now.
func (c *Core) checkpointed(now time.Duration, checkpoint *feedv1.LeaseCheckpoint) {
	id, remainingS := checkpoint.GetId(), checkpoint.GetRemainingTtlS()
	if lease, ok := c.clocks.Get(id); ok {
		c.clocks.Checkpoint(now, id, remainingS, c.limit(now, id, lease.TTLS, remainingS))
	}
	delete(c.clears, id)
}

// limit returns the time at which a lease runs out, given a checkpoint of remainingS that was committed
// before now. A checkpoint of the whole TTL may have been capped at the TTL while a former owner could still
// renew the lease, so it counts from when no former owner can.
func (c *Core) limit(now time.Duration, id, ttlS, remainingS int64) time.Duration {
	if remainingS >= ttlS {
		return expiry.Deadline(c.base(now, id), ttlS)
	}
	return expiry.Deadline(now, remainingS)
}

// loadLimit sets the time at which a checkpointed lease runs out, from its entry in a lease table read. It
// discards the previous time, because the checkpoint may have been cleared in a change that was missed.
func (c *Core) loadLimit(now time.Duration, entry *consensusv1.LeaseEntry) {
	if entry.GetRemainingTtlS() == 0 {
		return
	}
	limit := c.limit(now, entry.GetId(), entry.GetTtlS(), entry.GetRemainingTtlS())
	if entry.CheckpointAgeMs != nil {
		age := time.Duration(entry.GetCheckpointAgeMs()) * time.Millisecond
		limit = min(limit, expiry.Deadline(now-age, entry.GetRemainingTtlS()))
	}
	c.clocks.SetLimit(entry.GetId(), limit)
}

// takeOverDeadline returns the deadline of a lease that this instance takes over at now.
func (c *Core) takeOverDeadline(now time.Duration, lease expiry.Lease) time.Duration {
	if lease.RemainingS == 0 {
		return expiry.Deadline(c.base(now, lease.ID), lease.TTLS)
	}
	if graceEnd := now + c.timing.Of(retryGrace); lease.Limit < graceEnd {
		return min(graceEnd, lease.Limit+c.timing.Of(retryGraceMax))
	}
	return lease.Limit
}

// Clearing reports whether there are checkpoints to clear.
func (c *Core) Clearing() bool { return len(c.clears) > 0 }

// Clears returns up to limit leases whose checkpoints must be cleared, and the epoch to propose that under.
func (c *Core) Clears(limit int) (epoch uint64, ids []int64) {
	for id := range c.clears {
		if len(ids) < limit {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return c.Epoch(), ids
}

// Checkpoints returns up to limit checkpoints that are due at now, with the epoch and the lease sequence to propose them under.
// Keepalives of these leases are not acknowledged until the checkpoint is cleared, because the next owner would rely on it.
func (c *Core) Checkpoints(now time.Duration, limit int) (epoch, sequence uint64, checkpoints []*feedv1.LeaseCheckpoint) {
	if !c.loaded || !c.Holds(now) || c.paused() {
		return 0, 0, nil
	}
	c.clocks.TakeCheckpoints(now, limit, func(id, remainingS int64) {
		checkpoints = append(checkpoints, &feedv1.LeaseCheckpoint{Id: id, RemainingTtlS: remainingS})
	})
	return c.Epoch(), c.sequence, checkpoints
}
