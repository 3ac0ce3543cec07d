package bootstrap

import (
	"context"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// --force-new-cluster first polls the other members for forceElections election timeouts, which is enough for
// them to elect a leader. A leader that has lost its majority still reports itself as leader for one or two
// timeouts, so such reports count only after claimElections timeouts.
const (
	forceElections = 5
	claimElections = 3
)

// checkForce refuses --force-new-cluster if the others have or elect a leader. In this generation they would be removed
// permanently, with all their writes: the flag may have been left set after the cluster grew again. In another, there
// would be two clusters. The polls also keep the others from bootstrapping if they are empty.
func (d discovery) checkForce(ctx context.Context, s stored) error {
	others := s.otherURLs()
	if !d.Force || len(others) == 0 {
		return nil
	}
	client := d.client
	client.PeerURLs = s.self.PeerURLs
	for began := time.Now(); ; {
		elapsed := time.Since(began)
		reports := client.Inspect(ctx, others)
		for _, url := range others {
			if r := reports[url].InspectResponse; elapsed > claimElections*d.Election && r.GetLeader() != 0 && r.GetLeader() == r.GetMemberId() {
				if err := d.checkLeader(ctx, s, url, r); err != nil {
					return err
				}
			}
		}
		if elapsed > forceElections*d.Election {
			return nil
		}
		if err := clock.Pause(ctx, retryInterval); err != nil {
			return err
		}
	}
}

// checkLeader returns an error unless the leader at url is that of an unrelated cluster that has the address now.
func (d discovery) checkLeader(ctx context.Context, s stored, url string, leader *peerv1.InspectResponse) error {
	t, _ := d.client.Topology(ctx, url) // nil on failure
	// A member that was removed is not listed, and the number 0 does not identify a generation.
	if leader.GetGeneration() == s.generation && (s.generation != 0 || lists(t, s.self.ID)) {
		return refuse("--force-new-cluster would remove the other members for good, and they have a leader, %x: remove the flag; %s",
			leader.GetMemberId(), d.independentHint())
	}
	successor := slices.ContainsFunc(t.GetMembers(), func(theirs *consensusv1.Member) bool {
		return theirs.GetId() == leader.GetMemberId() && slices.ContainsFunc(s.members, func(m member.Member) bool { return m.Name == theirs.GetName() })
	})
	if !successor {
		return nil
	}
	own := &peerv1.InspectResponse{Generation: s.generation}
	own.Revision, _ = store.ReadRevision(d.Dir.DatabasePath()) // the text omits an unknown revision
	return refuse("--force-new-cluster would start a second cluster (the revision here omits writes that are only in the log): %s", peers.DescribeConflict(url, leader, own))
}
