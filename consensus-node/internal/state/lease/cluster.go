package lease

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// These errors are returned to lease-services, never to clients of etcd's API.
var (
	// ErrEpoch means that the membership has changed. The caller should reload it and decide again.
	ErrEpoch = status.Error(codes.FailedPrecondition, "holdfast: the lease view epoch has changed")
	// ErrNotOwner means that the sender does not own the lease under the current membership.
	ErrNotOwner = status.Error(codes.FailedPrecondition, "holdfast: the caller does not own the lease in the current view")
	// ErrInstances rejects a membership with an invalid instance (see Named) or a duplicate name.
	ErrInstances = status.Error(codes.InvalidArgument, "holdfast: each instance in a lease view needs a unique UTF-8 name and an incarnation")
	// ErrGranted rejects a revoke that was meant for an earlier lease with the same ID.
	ErrGranted = status.Error(codes.Aborted, "holdfast: the lease ID now belongs to a newer lease")
	// ErrRemaining rejects a checkpoint whose remaining TTL is negative or above the granted TTL.
	ErrRemaining = status.Error(codes.InvalidArgument, "holdfast: the remaining TTL of a lease must be between 0 and its TTL")
	// ErrLate rejects a checkpoint that was computed before the lease was granted, or before its
	// remaining TTL was last recorded or cleared.
	ErrLate = status.Error(codes.FailedPrecondition, "holdfast: the lease was granted or renewed after its checkpoint was computed")
)

// ChangeView advances the lease-service membership to the next epoch, with the instances in the request.
// Departures are derived from the old and new membership, so none can be omitted or invented; the request
// only marks which departed instances have certainly stopped acknowledging keepalives (Released). When an
// instance restarts, its previous process (incarnation) counts as departed.
//
// It returns ErrEpoch if the request is based on another epoch, or ErrInstances.
func (t *Table) ChangeView(vc *journalv1.ViewChange) (*feedv1.LeaseChange, error) {
	if vc.GetFromEpoch() != t.cluster.Epoch {
		return nil, ErrEpoch
	}
	instances, err := sortedInstances(vc.GetInstances())
	if err != nil {
		return nil, err
	}
	view := &feedv1.View{
		Epoch:     t.cluster.Epoch + 1,
		Instances: instances,
		Departed:  departed(t.cluster.Instances, instances, vc.GetDeparted()),
		Lineage:   max(t.cluster.Lineage, vc.GetLineage()),

		ExpiryPaused: t.cluster.ExpiryPaused,
	}
	return t.nextView(view), nil
}

// PauseExpiry pauses or resumes lease expiry through a new lease-service membership with the same instances.
// Its new epoch invalidates all expiries and checkpoints in flight. Resuming skips an epoch: a lease-service
// of any release treats that as a missed membership change, and restarts the timer of every lease without a
// checkpoint at its full TTL.
func (t *Table) PauseExpiry(paused bool) *feedv1.LeaseChange {
	view := &feedv1.View{Epoch: t.cluster.Epoch + 1, Instances: t.cluster.Instances, Lineage: t.cluster.Lineage, ExpiryPaused: paused}
	if !paused {
		view.Epoch++
	}
	return t.nextView(view)
}

func (t *Table) nextView(view *feedv1.View) *feedv1.LeaseChange {
	change := &feedv1.LeaseChange{Sequence: t.next(), Change: &feedv1.LeaseChange_View{View: view}}
	t.setCluster(view)
	return change
}

// setCluster installs a membership, which must not be modified afterwards.
func (t *Table) setCluster(view *feedv1.View) {
	t.cluster = view
	names := make([]string, len(view.GetInstances()))
	for i, instance := range view.GetInstances() {
		names[i] = instance.GetName()
	}
	t.owners = rendezvous.New(names)
}

// Named reports whether an instance may join the membership: it has a name and an incarnation (the ID of one
// start of its process), and its name and address are valid UTF-8, as protobuf strings must be.
func Named(i *feedv1.Instance) bool {
	return i.GetName() != "" && i.GetIncarnation() != 0 && utf8.ValidString(i.GetName()) && utf8.ValidString(i.GetAddress())
}

// sortedInstances returns copies of the instances sorted by name, or ErrInstances.
func sortedInstances(in []*feedv1.Instance) ([]*feedv1.Instance, error) {
	out := make([]*feedv1.Instance, len(in))
	for i, instance := range in {
		if !Named(instance) {
			return nil, ErrInstances
		}
		out[i] = &feedv1.Instance{
			Name: instance.GetName(), Incarnation: instance.GetIncarnation(), Address: instance.GetAddress(),
		}
	}
	slices.SortFunc(out, func(a, b *feedv1.Instance) int { return cmp.Compare(a.Name, b.Name) })
	for i := 1; i < len(out); i++ {
		if out[i].Name == out[i-1].Name {
			return nil, ErrInstances
		}
	}
	return out, nil
}

// departed returns the instances, identified by name and incarnation, that are in before but not in after, in
// name order.
func departed(before, after []*feedv1.Instance, proposed []*feedv1.Departed) []*feedv1.Departed {
	var out []*feedv1.Departed
	for _, old := range before {
		stays := slices.ContainsFunc(after, func(i *feedv1.Instance) bool {
			return i.Name == old.Name && i.Incarnation == old.Incarnation
		})
		if stays {
			continue
		}
		released := slices.ContainsFunc(proposed, func(d *feedv1.Departed) bool {
			return d.GetReleased() && d.GetName() == old.Name && d.GetIncarnation() == old.Incarnation
		})
		out = append(out, &feedv1.Departed{Name: old.Name, Incarnation: old.Incarnation, Released: released})
	}
	return out
}
