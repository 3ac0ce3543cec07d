package assignment

import (
	"slices"
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// stepsMax limits the number of remembered views. With more changes than this within one removal
// timeout, treating the oldest as unknown costs little.
const stepsMax = 32

// Identity identifies one process of a lease-service instance. A restart changes Incarnation.
type Identity struct {
	Name        string
	Incarnation uint64
}

// IdentityOf returns the identity of an instance.
func IdentityOf(i *feedv1.Instance) Identity { return Identity{i.GetName(), i.GetIncarnation()} }

// step is a view (one version of the lease-service membership) and the time when this instance learned it.
type step struct {
	membership *feedv1.View
	owners     rendezvous.Set
	learned    time.Duration
}

// owner returns the owner of a lease in this view; ok is false if the view is empty.
func (s *step) owner(id int64) (owner Identity, ok bool) {
	if i := s.owners.Owner(id); i >= 0 {
		return IdentityOf(s.membership.GetInstances()[i]), true
	}
	return Identity{}, false
}

// released reports whether the view lists an instance as departed and known to have stopped acknowledging
// keepalives.
func (s *step) released(who Identity) bool {
	for _, d := range s.membership.GetDeparted() {
		if d.GetReleased() && d.GetName() == who.Name && d.GetIncarnation() == who.Incarnation {
			return true
		}
	}
	return false
}

// Memberships holds the newest view (version of the lease-service membership) and the earlier ones that still
// matter: an owner in one of them may acknowledge keepalives until the removal timeout after the next view
// was learned.
type Memberships struct {
	self    Identity
	removal time.Duration
	// steps are views of consecutive epochs, the newest last.
	steps []step
	// unknown is the time until which an owner under a view that is not in steps may still acknowledge
	// keepalives.
	unknown time.Duration
}

// NewMemberships returns a Memberships that knows no view. removal is the consensus tier's removal timeout.
func NewMemberships(self Identity, removal time.Duration) *Memberships {
	return &Memberships{self: self, removal: removal}
}

// LeaseMembership returns the newest view, or nil. The caller must not modify it.
func (v *Memberships) LeaseMembership() *feedv1.View {
	if len(v.steps) == 0 {
		return nil
	}
	return v.newest().membership
}

// Epoch returns the epoch of the newest view; ok is false if no view is known.
func (v *Memberships) Epoch() (epoch uint64, ok bool) {
	return v.LeaseMembership().GetEpoch(), len(v.steps) > 0
}

func (v *Memberships) newest() *step { return &v.steps[len(v.steps)-1] }

// Adopt records a view learned at now. It reports whether the view is new and whether it follows
// the known one without a gap. After a gap any lease may have had another owner in between.
func (v *Memberships) Adopt(now time.Duration, view *feedv1.View) (news, contiguous bool) {
	names := make([]string, len(view.GetInstances()))
	for i, instance := range view.GetInstances() {
		names[i] = instance.GetName()
	}
	next := step{membership: view, owners: rendezvous.New(names), learned: now}
	if len(v.steps) == 0 {
		v.begin(next)
		return true, false
	}
	switch known := v.newest().membership.GetEpoch(); {
	case view.GetEpoch() <= known:
		return false, true
	case view.GetEpoch() > known+1:
		v.begin(next)
		return true, false
	}
	v.steps = append(v.steps, next)
	v.prune(now)
	return true, true
}

// Blank records that no lease existed before the newest view, so no earlier owner matters.
func (v *Memberships) Blank() {
	v.steps = append(v.steps[:0], *v.newest())
	v.unknown = v.newest().learned
}

// SettledBy records the consensus tier's report that owners under views that v does not hold stop
// acknowledging keepalives by the given time. It only ever shortens the wait for them.
func (v *Memberships) SettledBy(at time.Duration) { v.unknown = min(v.unknown, at) }

// begin discards earlier views and assumes that any instance may have owned any lease until now,
// unless the view is that of epoch 1.
func (v *Memberships) begin(first step) {
	v.steps = append(v.steps[:0], first)
	v.unknown = first.learned
	if first.membership.GetEpoch() > 1 {
		v.unknown += v.removal
	}
}

// prune drops the views under which no owner can acknowledge keepalives any more, and the oldest beyond
// stepsMax.
func (v *Memberships) prune(now time.Duration) {
	drop := 0
	for drop < len(v.steps)-1 && (v.steps[drop+1].learned+v.removal <= now || len(v.steps)-drop > stepsMax) {
		drop++
	}
	if drop == 0 {
		return
	}
	v.unknown = max(v.unknown, v.steps[drop].learned+v.removal)
	v.steps = append(v.steps[:0], v.steps[drop:]...)
}

// Removal returns the removal timeout in effect: the minimum time without a heartbeat after which the leader
// removes an instance from the membership.
func (v *Memberships) Removal() time.Duration { return v.removal }

// Lengthen raises the removal timeout. It reports whether existing deadlines were computed with too
// short a timeout, in which case the known views restart as after a gap.
func (v *Memberships) Lengthen(now, removal time.Duration) bool {
	if removal <= v.removal {
		return false
	}
	v.removal = removal
	if len(v.steps) == 0 {
		return false
	}
	first := *v.newest()
	first.learned = now
	v.begin(first)
	return true
}

// Owner returns the owner of a lease in the newest view; ok is false if there is none.
func (v *Memberships) Owner(id int64) (owner Identity, ok bool) {
	if len(v.steps) == 0 {
		return Identity{}, false
	}
	return v.newest().owner(id)
}

// Mine reports whether this instance owns the lease, according to the latest list of
// lease-service instances.
func (v *Memberships) Mine(id int64) bool {
	owner, ok := v.Owner(id)
	return ok && owner == v.self
}

// Present reports whether this process, identified by name and incarnation, is in the newest membership view.
func (v *Memberships) Present() bool { return Contains(v.LeaseMembership(), v.self) }

// Contains reports whether a view lists the process.
func Contains(view *feedv1.View, who Identity) bool {
	return slices.ContainsFunc(view.GetInstances(), func(i *feedv1.Instance) bool { return IdentityOf(i) == who })
}

// Settled returns the time, possibly in the future, from which no other instance can acknowledge a
// keepalive of the lease. It is no earlier than when the newest view was learned, so it also covers
// this instance's own acknowledgements in earlier views.
func (v *Memberships) Settled(id int64) time.Duration {
	if len(v.steps) == 0 {
		return v.unknown
	}
	at := max(v.newest().learned, v.unknown)
	for i := range len(v.steps) - 1 {
		before, after := &v.steps[i], &v.steps[i+1]
		end := after.learned + v.removal
		if end <= at {
			continue
		}
		owner, ok := before.owner(id)
		if !ok || owner == v.self {
			continue
		}
		// An owner that keeps the lease is handled at the view in which it loses it.
		if nextOwner, ok := after.owner(id); ok && nextOwner == owner {
			continue
		}
		if !after.released(owner) {
			at = end
		}
	}
	return at
}
