package peers

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// side is a member's answer to Inspect, with its member list.
type side struct {
	*peerv1.InspectResponse
	members []member.Member
	// token is the --initial-cluster-token with which the member runs, or "" if it is unknown.
	token string
}

func sideOf(described *peerv1.InspectResponse, topology *consensusv1.Topology) side {
	return side{InspectResponse: described, members: MembersOf(topology)}
}

// MembersOf returns the member list of a topology.
func MembersOf(topology *consensusv1.Topology) (members []member.Member) {
	for _, m := range topology.GetMembers() {
		members = append(members, member.Member{
			ID: m.GetId(), Name: m.GetName(), ClientURLs: m.GetClientUrls(), PeerURLs: m.GetPeerUrls(), Learner: m.GetLearner(),
		})
	}
	return members
}

// claimed returns the ID that the process stray has in the list of cluster, if it is a member of that cluster
// which has lost its data and begun a generation of its own. Otherwise it returns 0. The two must be of
// different generations.
func claimed(cluster, stray side) uint64 {
	own := slices.IndexFunc(stray.members, func(m member.Member) bool { return m.ID == stray.GetMemberId() })
	switch {
	case own < 0, stray.GetOrigin() != peerv1.Origin_ORIGIN_EMPTY, stray.GetGeneration() == 0:
		return 0
	case cluster.GetPredecessor() == stray.GetGeneration(): // the cluster got its data from the stray's
		return 0
	case len(stray.members) >= len(cluster.members): // it may be a deliberate successor; two never stop each other
		return 0
	}
	self, sameCluster := stray.members[own], cluster.GetClusterId() == stray.GetClusterId()
	// The stray's IDs derive from its token. A restore can give the cluster other IDs than its members' flags do.
	sameToken := sameCluster || cluster.token != "" && member.InitialID(self.PeerURLs, cluster.token) == self.ID
	for _, m := range cluster.members {
		// URLs are compared as text, because a stale name can resolve to any address.
		atAddress := slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(self.PeerURLs, url) })
		// A cluster that was started empty around the stray has no claim to it. An added member has no name yet.
		sameName := m.Name == self.Name && (m.HasRun() || cluster.GetOrigin() == peerv1.Origin_ORIGIN_RESTORED) ||
			sameCluster && (m.Name == self.Name || m.Name == "")
		if atAddress && sameName && (sameToken || m.ID == self.ID) {
			return m.ID
		}
	}
	return 0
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
			topology.GetView().GetLineage() == theirs.GetGeneration()
		if id := claimed(sideOf(theirs.InspectResponse, topology), own); id != 0 && leads {
			p.Claimed(&peerv1.Claim{Leader: theirs.InspectResponse, MemberId: id, Generation: own.GetGeneration()})
		}
	}
}

// claim passes a claim to the process at url. The Prober's next query repeats it, so a failure does not matter.
func (c Client) claim(ctx context.Context, url string, claim *peerv1.Claim) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	_, _ = dial(c, []string{url}, func(conn grpc.ClientConnInterface) (*peerv1.InspectResponse, error) {
		return peerv1.NewMembershipClient(conn).Inspect(ctx, &peerv1.InspectRequest{Claim: claim})
	})
}

// Claimed makes Run stop this member, if the claim is about its generation and that has started empty. Data that
// an earlier release began is exempt, because it may have been in use beside the other cluster for any time.
func (p *Prober) Claimed(claim *peerv1.Claim) {
	own := p.Reconciler.Describe()
	if own.GetOrigin() != peerv1.Origin_ORIGIN_EMPTY || own.GetGeneration() == 0 ||
		own.GetGeneration() != claim.GetGeneration() || !p.Reconciler.Tracker.Dir.Founded() {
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
