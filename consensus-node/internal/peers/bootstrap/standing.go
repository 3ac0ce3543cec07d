package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// Standing decides whether a started member has finished joining, and whether it should join again
// after a failure.
type Standing struct {
	// Auto is --auto-membership, and Forced is --force-new-cluster.
	Auto, Forced bool
	// InitialPeerURLs are the other members' URLs that this member was started with.
	InitialPeerURLs []string
	Dir             datadir.Dir
	Views           *node.Views
	// MemberID and Reconciler are set as the node is built. Only MarkUnusable may be called earlier.
	MemberID   uint64
	Reconciler *peers.MembershipReconciler
}

// Track runs the Tracker. A working member that is removed exits, and rejoins only if it is started again.
func (s *Standing) Track(ctx context.Context) error {
	err := s.Reconciler.Tracker.Run(ctx)
	if failure.Is(err, failure.Removed) && !s.Views.Members().IsRemoved(s.MemberID) { // a peer has said so
		err = cmp.Or(s.Reconciler.ExplainRemoval(ctx), err)
	}
	if s.Reconciler.Settled() && s.Reconciler.Tracker.Disk.Store.Damage() == nil {
		return err
	}
	return s.MarkUnusable(err)
}

// MarkUnusable wraps err in an UnusableError if it says that the member is removed or damaged,
// and there are others to ask.
func (s *Standing) MarkUnusable(err error) error {
	if !s.Auto || s.Forced || !failure.Is(err, failure.Removed) && !datadir.Damaged(err) {
		return err
	}
	if replaced := s.Dir.CheckPins(); replaced != nil { // err is not about the data that is there now
		return replaced
	}
	others := slices.Concat(s.InitialPeerURLs, peers.PeerURLs(s.Views.Members().Members(), s.MemberID))
	if len(others) == 0 {
		return err
	}
	unusable := &UnusableError{Cause: err, Pins: s.Dir.Pins, Others: others}
	if s.Reconciler != nil {
		unusable.Generation = s.Reconciler.Generation()
		unusable.Cause = errors.Join(s.Reconciler.Tracker.Disk.Store.Damage(), err)
	}
	return unusable
}

// Joining returns an error until the member has applied the entry that added it, and so has the cluster's data. With
// --auto-membership it must vote too, unless it stays a learner: a rolling restart takes a ready member
// for part of the quorum.
func (s *Standing) Joining() error {
	list := s.Views.Members()
	switch self, listed := list.Get(s.MemberID); {
	case !listed && !list.IsRemoved(s.MemberID):
		return errors.New("joining the cluster: this member does not have the data yet")
	case self.Learner && s.Auto && !s.Reconciler.StaysLearner():
		return errors.New("joining the cluster: this member is not a voter yet")
	}
	return nil
}
