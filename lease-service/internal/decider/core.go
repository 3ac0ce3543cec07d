package decider

import (
	"fmt"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// Core is the state of one lease-service instance. Create one with New.
type Core struct {
	self        assignment.Identity
	memberships *assignment.Memberships
	ownership   assignment.OwnershipLease
	clocks      *expiry.Clocks
	timing      timing.Model

	loaded   bool
	sequence uint64
	// ticked is when Tick was last called, 0 before the first.
	ticked time.Duration
	// recent holds events of other owners' leases, in case the owner dies before publishing them.
	recent recent
	access assignment.Access
	// out is set during an outage: clients have been unable to renew this instance's leases since outSince.
	out      bool
	outSince time.Duration
	blocks   renewalBlocks
	// clears holds the leases whose checkpoint must be cleared before a keepalive is acknowledged.
	clears   map[int64]bool
	handover handover
}

// New returns the Core for a newly started instance. checkpoint is the longest interval between two
// checkpoints of a lease; 0 disables them. drift shortens the ownership lease to allow for clock drift.
func New(self *feedv1.Instance, checkpoint time.Duration, drift assignment.Drift) *Core {
	identity := assignment.IdentityOf(self)
	clocks := expiry.New(checkpoint)
	return &Core{
		self: identity, memberships: assignment.NewMemberships(identity, rendezvous.RemovalTimeout),
		ownership: assignment.NewOwnershipLease(drift), clocks: clocks,
		blocks: renewalBlocks{clocks: clocks, byLease: map[int64][]stop{}}, clears: map[int64]bool{},
	}
}

// SetTiming sets the cluster's timing, which is the default one until then.
func (c *Core) SetTiming(model timing.Model) { c.timing, c.clocks.Timing = model, model }

// Sequence returns the sequence number of the last applied lease change; ok is false until the lease table
// has been loaded.
func (c *Core) Sequence() (sequence uint64, ok bool) { return c.sequence, c.loaded }

// LeaseMembership returns the newest known lease-service membership, or nil. The caller must not modify it.
func (c *Core) LeaseMembership() *feedv1.View { return c.memberships.LeaseMembership() }

// Epoch returns the version number of the newest known lease-service membership.
func (c *Core) Epoch() uint64 { return c.memberships.LeaseMembership().GetEpoch() }

// Owned returns the number of leases that the instance owns.
func (c *Core) Owned() int { return c.clocks.Running() }

// Bytes estimates the memory used for all leases, including those of other owners.
func (c *Core) Bytes() int { return c.clocks.Bytes() }

// Known returns the total number of leases.
func (c *Core) Known() int { return c.clocks.Len() }

// Holds reports whether the instance's ownership lease, its permission to acknowledge keepalives, is valid at
// now.
func (c *Core) Holds(now time.Duration) bool {
	epoch, ok := c.memberships.Epoch()
	return ok && c.ownership.Holds(now, epoch)
}

// Serving reports whether the instance is in the lease-service membership, has loaded the lease table and has
// a valid ownership lease (its permission to acknowledge keepalives).
func (c *Core) Serving(now time.Duration) bool {
	return c.loaded && c.memberships.Present() && c.Holds(now)
}

// HeartbeatAge returns the time since the last confirmed heartbeat was sent, and false if there is
// none or it was invalidated.
func (c *Core) HeartbeatAge(now time.Duration) (time.Duration, bool) { return c.ownership.Age(now) }

// Confirmed applies a heartbeat response at now.
func (c *Core) Confirmed(now time.Duration, confirmation assignment.Confirmation) {
	if c.memberships.Lengthen(now, confirmation.Removal) {
		c.clocks.Each(func(lease expiry.Lease) {
			c.clocks.SetLimit(lease.ID, c.limit(now, lease.ID, lease.TTLS, lease.RemainingS))
		})
		c.reassign(now, false)
	}
	c.outages(now) // the ownership lease may have lapsed
	wasFenced := c.ownership.Fenced()
	c.ownership.Confirm(c.self, confirmation, c.timing)
	if wasFenced && !c.ownership.Fenced() {
		c.restartAfterFence(now)
	}
	c.outages(now)
}

// Leave permanently gives up the instance's permission to acknowledge keepalives.
func (c *Core) Leave() { c.ownership.End() }

// Load applies a snapshot of the lease table, and ignores one that is not newer than the current state. If an
// earlier table was loaded, it returns events for the missed changes: the revokes and expiries of leases that
// this instance owned, and the grants of those it owns now. The revokes and expiries carry the table's
// sequence number, because their own is unknown.
func (c *Core) Load(now time.Duration, table *sequencer.Table) (events []Event) {
	sequence, view, leases := table.Sequence, table.LeaseMembership, table.Leases
	if c.loaded && sequence <= c.sequence {
		return nil
	}
	gap, missed := c.loaded, c.sequence
	if gap {
		events = c.missing(now, sequence, leases, events)
	}
	c.loaded, c.sequence = true, sequence
	c.outages(now)
	news, contiguous := c.adopt(now, view, len(leases))
	if news {
		c.cancelStaleDecisions()
	}
	if table.SettledInMs != nil {
		c.memberships.SettledBy(now + time.Duration(*table.SettledInMs)*time.Millisecond)
	}
	c.clocks.BeginLoad()
	for _, entry := range leases {
		// A lease whose ID was granted again replaces the old one and is taken over below.
		c.clocks.Put(entry.GetId(), entry.GetGrantedSequence(), entry.GetTtlS(), entry.GetRemainingTtlS())
		c.loadLimit(now, entry)
	}
	if !gap {
		c.noteInherited()
	}
	c.clocks.Sweep()
	c.blocks.dropStale()
	clear(c.clears)
	c.reassign(now, contiguous)
	c.planCheckpoints(now)
	if gap {
		events = c.found(missed, leases, events)
	}
	return events
}

// missing appends a revoked or expired event for each lease that this instance owned and that the table
// lacks.
func (c *Core) missing(now time.Duration, sequence uint64, leases []*consensusv1.LeaseEntry, events []Event) []Event {
	there := make(map[int64]uint64, len(leases))
	for _, entry := range leases {
		there[entry.GetId()] = entry.GetGrantedSequence()
	}
	c.clocks.Each(func(lease expiry.Lease) {
		if granted, ok := there[lease.ID]; lease.State == expiry.Foreign || ok && granted == lease.Granted {
			return
		}
		event := Event{
			Kind: leasev1.Kind_KIND_REVOKED, Lease: lease.ID, Sequence: sequence, TTLS: lease.TTLS, RemainingS: remainingS(now, lease.Deadline),
		}
		if lease.State == expiry.Deciding || lease.State == expiry.Gone {
			event.Kind = leasev1.Kind_KIND_EXPIRED
		}
		events = append(events, event)
	})
	return events
}

// found appends grant events for this instance's leases that were granted after a sequence.
func (c *Core) found(after uint64, leases []*consensusv1.LeaseEntry, events []Event) []Event {
	for _, entry := range leases {
		if lease, ok := c.clocks.Get(entry.GetId()); ok && lease.State != expiry.Foreign && lease.Granted > after {
			events = append(events, Event{
				Kind: leasev1.Kind_KIND_GRANTED, Lease: lease.ID, Sequence: lease.Granted, TTLS: lease.TTLS, RemainingS: lease.InitialTTLS(),
			})
		}
	}
	return events
}

// Apply applies the next change of the lease sequence at now and appends the events to publish. If
// an earlier change is missing, it applies nothing and returns an error.
func (c *Core) Apply(now time.Duration, change *feedv1.LeaseChange, events []Event) ([]Event, error) {
	switch {
	case !c.loaded || change.GetSequence() > c.sequence+1:
		return events, fmt.Errorf("decider: change %d does not follow sequence %d", change.GetSequence(), c.sequence)
	case change.GetSequence() <= c.sequence:
		return events, nil
	}
	c.sequence = change.GetSequence()
	c.outages(now)
	switch {
	case change.GetGranted() != nil:
		granted := change.GetGranted()
		events = c.granted(now, granted.GetId(), granted.GetTtlS(), change.GetSpanContext(), events)
	case change.GetRevoked() != nil:
		events = c.revoked(now, change.GetRevoked(), change.GetSpanContext(), events)
	case change.GetView() != nil:
		events = c.changeMembership(now, change.GetView(), events)
	case change.GetCheckpoint() != nil:
		c.checkpointed(now, change.GetCheckpoint())
	}
	return events, nil
}

func (c *Core) granted(now time.Duration, id, ttlS int64, span []byte, events []Event) []Event {
	c.clocks.Put(id, c.sequence, ttlS, 0)
	event := Event{Kind: leasev1.Kind_KIND_GRANTED, Lease: id, Sequence: c.sequence, TTLS: ttlS, RemainingS: ttlS, Span: span}
	if !c.memberships.Mine(id) {
		c.recent.remember(c.memberships, now, event)
		return events
	}
	// Another instance may have acknowledged a keepalive for this lease, mistaking it for an
	// earlier one with the same ID.
	c.clocks.Start(id, expiry.Deadline(c.base(now, id), ttlS))
	c.clocks.NoteRenewal(now, id, expiry.ByGrant)
	return append(events, event)
}

func (c *Core) revoked(now time.Duration, revoked *feedv1.LeaseRevoked, span []byte, events []Event) []Event {
	kind := leasev1.Kind_KIND_REVOKED
	if revoked.GetExpired() {
		kind = leasev1.Kind_KIND_EXPIRED
	}
	for _, id := range revoked.GetIds() {
		c.blocks.keep(id, nil)
		delete(c.clears, id)
		lease, ok := c.clocks.Remove(id)
		if !ok {
			continue
		}
		event := Event{
			Kind: kind, Lease: id, Sequence: c.sequence, TTLS: lease.TTLS, Revision: revoked.GetRevision(), Span: span,
		}
		if lease.State == expiry.Foreign {
			c.recent.remember(c.memberships, now, event)
			continue
		}
		event.RemainingS = remainingS(now, lease.Deadline)
		events = append(events, event)
	}
	return events
}

// adopt wraps Memberships.Adopt; leases is the number of leases. If there are none and the sequence has
// contained only views, no lease ever existed, so the instances of a new cluster need not wait for
// each other as they join.
func (c *Core) adopt(now time.Duration, view *feedv1.View, leases int) (news, contiguous bool) {
	news, contiguous = c.memberships.Adopt(now, view)
	if news && leases == 0 && c.sequence == view.GetEpoch() {
		c.memberships.Blank()
	}
	return news, contiguous
}

// changeMembership applies a change of the lease-service membership.
func (c *Core) changeMembership(now time.Duration, view *feedv1.View, events []Event) []Event {
	news, contiguous := c.adopt(now, view, c.clocks.Len())
	if !news {
		return events
	}
	c.cancelStaleDecisions()
	clear(c.clears)
	c.reassign(now, contiguous)
	c.planCheckpoints(now)
	return c.recent.inherited(c.memberships, now-c.timing.Of(recentFor), view, events)
}

// reassign updates ownership for the newest view. If that is the known view or its successor
// (contiguous), leases that stay here keep their deadlines, because they had no other owner in
// between, and only newly assigned leases are taken over. Otherwise any lease may have had another
// owner, so all of this instance's leases count as newly taken over.
func (c *Core) reassign(now time.Duration, contiguous bool) {
	c.clocks.Each(func(lease expiry.Lease) {
		switch mine, had := c.memberships.Mine(lease.ID), lease.State != expiry.Foreign; {
		case mine && (!had || !contiguous):
			c.takeOver(now, lease)
		case !mine && had:
			c.clocks.Drop(lease.ID)
		}
	})
}

// cancelStaleDecisions cancels the expiries and checkpoints proposed under earlier membership epochs. Had
// they succeeded, they would precede the new view in the lease sequence; after it, the consensus nodes reject
// them.
func (c *Core) cancelStaleDecisions() {
	c.clocks.Recorded()
	c.clocks.Each(func(lease expiry.Lease) {
		if lease.State == expiry.Deciding && c.clocks.Undecide(lease.ID) {
			c.blocks.reapply(lease.ID)
		}
	})
}

// takeOver starts the timer of a lease that had another owner, and schedules its checkpoint.
func (c *Core) takeOver(now time.Duration, lease expiry.Lease) {
	c.clocks.Start(lease.ID, c.takeOverDeadline(now, lease))
	c.clocks.NoteRenewal(now, lease.ID, expiry.UnknownRenewal)
	c.clocks.Raise(now, lease.ID, expiry.Moved)
	c.blocks.reapply(lease.ID)
}

// base returns the time from which to count the TTL of a lease whose last keepalive is unknown:
// when no other instance can acknowledge one any more.
func (c *Core) base(now time.Duration, id int64) time.Duration {
	return max(now, c.memberships.Settled(id))
}

// remainingS returns the remaining TTL in whole seconds, rounded down as in etcd, or 0 if overdue.
func remainingS(now, deadline time.Duration) int64 {
	return int64(max(0, deadline-now) / time.Second)
}
