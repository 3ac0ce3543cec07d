package peers

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// MembersOf returns the member list of a topology.
func MembersOf(topology *consensusv1.Topology) (members []member.Member) {
	for _, m := range topology.GetMembers() {
		members = append(members, member.Member{
			ID: m.GetId(), Name: m.GetName(), ClientURLs: m.GetClientUrls(), PeerURLs: m.GetPeerUrls(), Learner: m.GetLearner(),
		})
	}
	return members
}

func (p *Prober) ownSide() side {
	described, list := p.Reconciler.Describe(), p.Reconciler.Tracker.Views.Members()
	return side{InspectResponse: described, members: list.Members(), changes: list.Changes(), token: p.Token}
}

// settleClaim stops whichever of this member and another generation's member at url is claimed by the other's
// cluster. Only a leader's list counts, which shows that the cluster works and is up to date. Both sides check, so
// one direction of the link is enough.
func (p *Prober) settleClaim(ctx context.Context, url string, own, theirs side) {
	client := p.Reconciler.Tracker.Client
	if id := claimed(own, theirs); id != 0 && own.GetLeader() == own.GetMemberId() {
		client.claim(ctx, url, &peerv1.Claim{Leader: own.InspectResponse, MemberId: id, Generation: theirs.GetGeneration()})
	}
	if claimed(theirs, own) == 0 {
		return
	}
	for _, topology := range client.Topologies(ctx, theirs.GetLeaderUrls()) {
		leads := topology.GetLeader() == topology.GetMemberId() && topology.GetClusterId() == theirs.GetClusterId() &&
			topology.GetLeaseMembership().GetLineage() == theirs.GetGeneration()
		if id := claimed(sideOf(theirs.InspectResponse, topology), own); id != 0 && leads {
			p.Claimed(&peerv1.Claim{Leader: theirs.InspectResponse, MemberId: id, Generation: own.GetGeneration()})
		}
	}
}

// claim passes a claim to the process at url. The Prober's next query repeats it, so a failure does not matter.
func (c Client) claim(ctx context.Context, url string, claim *peerv1.Claim) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	_, _ = c.dial([]string{url}, func(conn grpc.ClientConnInterface) (*peerv1.InspectResponse, error) {
		return peerv1.NewMembershipClient(conn).Inspect(ctx, &peerv1.InspectRequest{Claim: claim})
	})
}

// Claimed makes Run stop this member, if the claim is about its generation and its own data agrees. It
// checks that itself, because the leader's finding may be out of date. Data that
// 0.7 or an earlier release began is exempt, because it may have been in use beside the other cluster for any time.
func (p *Prober) Claimed(claim *peerv1.Claim) {
	t := p.Reconciler.Tracker
	// While the log is replayed, the member list and the revision are those of an earlier time.
	if state := t.Views.State(); state == nil || state.Index < t.Disk.State.HardState.GetCommit() {
		return
	}
	own := p.ownSide()
	if own.GetGeneration() != claim.GetGeneration() || !mayGiveWay(own, claim.GetLeader()) || !t.Dir.Founded() {
		return
	}
	select {
	case p.claims <- claim:
	default:
	}
}

// yield records that this member must not run on its data, and returns the error with which it exits.
func (p *Prober) yield(claim *peerv1.Claim) error {
	t, leader := p.Reconciler.Tracker, claim.GetLeader()
	return t.Dir.Disown(fmt.Sprintf(
		"this member (%s) once started empty and formed another cluster than the running cluster %x (leader at %q), "+
			"which lists its peer URL for member %x",
		t.Self.GetName(), leader.GetClusterId(), leader.GetLeaderUrls(), claim.GetMemberId()))
}
