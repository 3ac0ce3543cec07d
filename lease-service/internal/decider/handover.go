package decider

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// JoinDelay is the longest that keepalives are delayed for an instance that is about to join. It is less than
// the time that a lease with a TTL of 2 T has left when its client renews it.
const JoinDelay = timing.T * 8 / 10

// handover tracks the planned moves that take leases away from this instance.
type handover struct {
	// leaving is set once this instance shuts down: all its leases move.
	leaving bool
	// joining holds the instances that are about to join, and until when they are expected.
	joining map[string]time.Duration
	// owners assigns leases as they will be after the joins: to the current instances, followed by those in
	// joining. until has the same indexes, and holds each joiner's time from joining, or 0 for a current
	// instance.
	owners rendezvous.Set
	until  []time.Duration
}

// plan recomputes the future owners, and drops joiners that are in the view or no longer expected.
func (h *handover) plan(now time.Duration, view *feedv1.View) {
	var names []string
	for _, instance := range view.GetInstances() {
		names = append(names, instance.GetName())
	}
	maps.DeleteFunc(h.joining, func(name string, until time.Duration) bool { return until <= now || slices.Contains(names, name) })
	h.until = make([]time.Duration, len(names))
	for _, name := range slices.Sorted(maps.Keys(h.joining)) {
		names, h.until = append(names, name), append(h.until, h.joining[name])
	}
	h.owners = rendezvous.New(names)
}

// awaitsJoiner reports whether a lease is about to move to a joining instance.
func (h *handover) awaitsJoiner(now time.Duration, id int64) bool {
	return len(h.joining) > 0 && now < h.until[h.owners.Owner(id)]
}

// PrepareLeave schedules checkpoints of all leases that this instance owns. Keepalives are still
// acknowledged: a lease that is renewed from here on needs no checkpoint, because the next owner restarts its
// TTL only a moment later.
func (c *Core) PrepareLeave(now time.Duration) {
	c.handover.leaving = true
	c.planCheckpoints(now)
}

// PrepareJoin schedules checkpoints of the leases that will move to the named instance, and delays their keepalives until it has
// joined, for at most JoinDelay. A renewal would clear the checkpoint, and the joiner would add the removal time to the TTL.
func (c *Core) PrepareJoin(now time.Duration, name string) {
	c.handover.joining[name] = now + c.timing.Of(JoinDelay)
	c.planCheckpoints(now)
}

// HandoverPending returns the number of leases whose checkpoint or expiry PrepareLeave or PrepareJoin still waits for.
func (c *Core) HandoverPending() int { return c.clocks.Leaving() }

// planCheckpoints schedules earlier checkpoints of this instance's leases when the membership has changed or
// is about to.
func (c *Core) planCheckpoints(now time.Duration) {
	c.handover.plan(now, c.LeaseMembership())
	c.clocks.Each(func(lease expiry.Lease) {
		switch {
		case lease.State == expiry.Foreign:
		case c.handover.leaving || c.handover.awaitsJoiner(now, lease.ID):
			c.clocks.Raise(now, lease.ID, expiry.Leaving)
		case lease.RemainingS > 0:
			c.clocks.Raise(now, lease.ID, expiry.Moved)
		}
	})
}
