package assignment

import (
	"time"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/rendezvous"
)

// stepsMax limits the number of remembered views. With more changes than this within one removal
// timeout, treating the oldest as unknown costs little.
const stepsMax = 32

// Identity identifies one process of a lease-service instance. A restart changes Incarnation.
type Identity struct {
	Name        string
	Incarnation uint64
}

func identityOf(i *feedv1.Instance) Identity { return Identity{i.GetName(), i.GetIncarnation()} }

// step is a view (one version of the lease-service membership) and the time when this instance learned it.
type step struct {
	view    *feedv1.View
	owners  rendezvous.Set
	learned time.Duration
}

// owner returns the owner of a lease in this view; ok is false if the view is empty.
func (s *step) owner(id int64) (owner Identity, ok bool) {
	if i := s.owners.Owner(id); i >= 0 {
		return identityOf(s.view.GetInstances()[i]), true
	}
	return Identity{}, false
}

// released reports whether the view lists an instance as departed and known to have stopped acknowledging
// keepalives.
func (s *step) released(who Identity) bool {
	for _, d := range s.view.GetDeparted() {
		if d.GetReleased() && d.GetName() == who.Name && d.GetIncarnation() == who.Incarnation {
			return true
		}
	}
	return false
}

// History holds the newest view (version of the lease-service membership) and the earlier ones that still
// matter: an owner in one of them may acknowledge keepalives until the removal timeout after the next view
// was learned.
type History struct {
	self    Identity
	removal time.Duration
	// steps are views of consecutive epochs, the newest last.
	steps []step
	// unknown is the time until which an owner under a view that is not in steps may still acknowledge
	// keepalives.
	unknown time.Duration
}

// NewHistory returns an empty History. removal is the consensus tier's removal timeout.
func NewHistory(self Identity, removal time.Duration) *History {
	return &History{self: self, removal: removal}
}

// View returns the newest view, or nil. The caller must not modify it.
func (h *History) View() *feedv1.View {
	if len(h.steps) == 0 {
		return nil
	}
	return h.newest().view
}

// Epoch returns the epoch of the newest view; ok is false if no view is known.
func (h *History) Epoch() (epoch uint64, ok bool) {
	return h.View().GetEpoch(), len(h.steps) > 0
}

func (h *History) newest() *step { return &h.steps[len(h.steps)-1] }

// Adopt records a view learned at now. It reports whether the view is new and whether it follows
// the known one without a gap. After a gap any lease may have had another owner in between.
func (h *History) Adopt(now time.Duration, view *feedv1.View) (news, contiguous bool) {
	names := make([]string, len(view.GetInstances()))
	for i, instance := range view.GetInstances() {
		names[i] = instance.GetName()
	}
	next := step{view: view, owners: rendezvous.New(names), learned: now}
	if len(h.steps) == 0 {
		h.begin(next)
		return true, false
	}
	switch known := h.newest().view.GetEpoch(); {
	case view.GetEpoch() <= known:
		return false, true
	case view.GetEpoch() > known+1:
		h.begin(next)
		return true, false
	}
	h.steps = append(h.steps, next)
	h.prune(now)
	return true, true
}

// Blank records that no lease existed before the newest view, so no earlier owner matters.
func (h *History) Blank() {
	h.steps = append(h.steps[:0], *h.newest())
	h.unknown = h.newest().learned
}

// SettledBy records the consensus tier's report that owners under views that this History does not hold stop
// acknowledging keepalives by the given time. It only ever shortens the wait for them.
func (h *History) SettledBy(at time.Duration) { h.unknown = min(h.unknown, at) }

// begin discards earlier views and assumes that any instance may have owned any lease until now,
// unless the view is that of epoch 1.
func (h *History) begin(first step) {
	h.steps = append(h.steps[:0], first)
	h.unknown = first.learned
	if first.view.GetEpoch() > 1 {
		h.unknown += h.removal
	}
}

// prune drops the views under which no owner can acknowledge keepalives any more, and the oldest beyond
// stepsMax.
func (h *History) prune(now time.Duration) {
	drop := 0
	for drop < len(h.steps)-1 && (h.steps[drop+1].learned+h.removal <= now || len(h.steps)-drop > stepsMax) {
		drop++
	}
	if drop == 0 {
		return
	}
	h.unknown = max(h.unknown, h.steps[drop].learned+h.removal)
	h.steps = append(h.steps[:0], h.steps[drop:]...)
}

// Removal returns the removal timeout in effect: the minimum time without a heartbeat after which the leader
// removes an instance from the membership.
func (h *History) Removal() time.Duration { return h.removal }

// Lengthen raises the removal timeout. It reports whether existing deadlines were computed with too
// short a timeout, in which case the history restarts as after a gap.
func (h *History) Lengthen(now, removal time.Duration) bool {
	if removal <= h.removal {
		return false
	}
	h.removal = removal
	if len(h.steps) == 0 {
		return false
	}
	first := *h.newest()
	first.learned = now
	h.begin(first)
	return true
}

// Owner returns the owner of a lease in the newest view; ok is false if there is none.
func (h *History) Owner(id int64) (owner Identity, ok bool) {
	if len(h.steps) == 0 {
		return Identity{}, false
	}
	return h.newest().owner(id)
}

// Mine reports whether this instance owns the lease, according to the latest list of
// lease-service instances.
func (h *History) Mine(id int64) bool {
	owner, ok := h.Owner(id)
	return ok && owner == h.self
}

// Present reports whether this process, identified by name and incarnation, is in the newest membership view.
func (h *History) Present() bool { return contains(h.View(), h.self) }

func contains(view *feedv1.View, who Identity) bool {
	for _, instance := range view.GetInstances() {
		if identityOf(instance) == who {
			return true
		}
	}
	return false
}

// Settled returns the time, possibly in the future, from which no other instance can acknowledge a
// keepalive of the lease. It is no earlier than when the newest view was learned, so it also covers
// this instance's own acknowledgements in earlier views.
func (h *History) Settled(id int64) time.Duration {
	if len(h.steps) == 0 {
		return h.unknown
	}
	at := max(h.newest().learned, h.unknown)
	for i := range len(h.steps) - 1 {
		before, after := &h.steps[i], &h.steps[i+1]
		end := after.learned + h.removal
		if end <= at {
			continue
		}
		owner, ok := before.owner(id)
		if !ok || owner == h.self {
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
