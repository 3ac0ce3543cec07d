package assignment

import (
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Drift limits the difference between clock rates, in percent: while any clock in the cluster
// advances by t, the local one advances by at least t minus that percentage.
type Drift int

// The range and default of Drift. Above 50 the ownership lease would not survive one lost
// heartbeat. At 0 a tick that is one nanosecond late would invalidate it.
const (
	DriftLeast   Drift = 1
	DriftMost    Drift = 50
	DriftDefault Drift = 10
)

// Margin returns the part of the removal timeout that is reserved for drift.
func (d Drift) Margin(removal time.Duration) time.Duration { return removal * time.Duration(d) / 100 }

// Confirmation is the result of a confirmed heartbeat.
type Confirmation struct {
	// Sent was read from the clock before the heartbeat was sent.
	Sent time.Duration
	// LeaseMembership and Sequence are those that the consensus tier had applied at a read index taken after
	// the heartbeat arrived.
	LeaseMembership *feedv1.View
	Sequence        uint64
	// Removal is the minimum time between Sent and the instance's removal.
	Removal time.Duration
	// Standby is set if LeaseMembership omits the instance because it is unreachable or far from the leader.
	// It owns no lease
	// in that epoch, but it is in contact, so the time is no outage.
	Standby bool
	// Fenced is set if the cluster has the fence of a migration or a promotion.
	Fenced bool
}

// heldFor replaces the removal timeout as the duration of an ownership lease, if it is longer.
const heldFor = 2 * timing.T

// OwnershipLease is an instance's time-limited permission to act as an owner, which each confirmed heartbeat
// renews. It is not an etcd lease. Create one with NewOwnershipLease.
//
// While it is held, it covers the keepalives that arrived within the removal timeout after the heartbeat was
// sent, or before. Only that limit matters for safety. A keepalive that arrives later waits for a later heartbeat.
type OwnershipLease struct {
	drift    Drift
	held     bool
	sent     time.Duration
	epoch    uint64
	sequence uint64
	// until is when the lease ends, and covered the arrival time from which it covers no keepalive.
	until, covered time.Duration
	// voided is the time of the last Void. Heartbeats sent before it are ignored.
	voided time.Duration
	ended  bool
	fenced bool
}

// NewOwnershipLease returns an OwnershipLease that is not valid until a heartbeat is confirmed.
func NewOwnershipLease(drift Drift) OwnershipLease { return OwnershipLease{drift: drift} }

// Margin returns the part of the removal timeout that is reserved for drift.
func (r *OwnershipLease) Margin(removal time.Duration) time.Duration { return r.drift.Margin(removal) }

// Confirm applies a heartbeat response. It ignores one whose view lacks this instance (unless it is
// passive), one that is older than the last confirmed heartbeat, and one for a heartbeat sent
// before the last Void.
func (r *OwnershipLease) Confirm(self Identity, c Confirmation, model timing.Model) {
	if r.ended || c.Sent < r.voided || !c.Standby && !Contains(c.LeaseMembership, self) {
		return
	}
	if r.held && (c.Sent < r.sent || c.LeaseMembership.GetEpoch() < r.epoch) {
		return
	}
	r.held, r.sent, r.epoch = true, c.Sent, c.LeaseMembership.GetEpoch()
	r.fenced = c.Fenced
	r.sequence = max(r.sequence, c.Sequence)
	r.covered = c.Sent + c.Removal - r.Margin(c.Removal)
	r.until = max(r.covered, c.Sent+model.Of(heldFor)-r.Margin(model.Of(heldFor)))
}

// Void invalidates the ownership lease until a heartbeat sent at or after now is confirmed.
func (r *OwnershipLease) Void(now time.Duration) {
	r.held, r.voided = false, now
	r.until = min(r.until, now)
}

// End invalidates the ownership lease permanently, when the instance leaves.
func (r *OwnershipLease) End() { r.held, r.ended = false, true }

// Holds reports whether the ownership lease is valid at now in the given epoch.
func (r *OwnershipLease) Holds(now time.Duration, epoch uint64) bool {
	return r.held && epoch == r.epoch && now >= r.sent && now < r.until
}

// Covers reports whether a keepalive that had arrived by the given time may be acknowledged, if the ownership
// lease Holds.
func (r *OwnershipLease) Covers(arrived time.Duration) bool { return arrived < r.covered }

// Until returns when the ownership lease ends or last ended; ok is false if it was never valid.
func (r *OwnershipLease) Until() (at time.Duration, ok bool) { return r.until, r.until > 0 }

// Fenced reports whether the cluster was fenced at the last confirmed heartbeat.
func (r *OwnershipLease) Fenced() bool { return r.fenced }

// Sequence returns the highest lease sequence in any confirmed heartbeat.
func (r *OwnershipLease) Sequence() uint64 { return r.sequence }

// Age returns the time since the last confirmed heartbeat was sent; ok is false if there is none or
// it was invalidated.
func (r *OwnershipLease) Age(now time.Duration) (age time.Duration, ok bool) {
	return now - r.sent, r.held
}
