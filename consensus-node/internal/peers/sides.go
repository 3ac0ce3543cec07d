package peers

import (
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// side is a member's answer to Inspect, with its member list. The functions in this file decide between
// the sides of two different generations, and depend only on their arguments.
type side struct {
	*peerv1.InspectResponse
	members []member.Member
	// changes is member.List.Changes.
	changes uint64
	// token is the --initial-cluster-token with which the member runs, or "" if it is unknown.
	token string
}

func sideOf(described *peerv1.InspectResponse, topology *consensusv1.Topology) side {
	return side{InspectResponse: described, members: MembersOf(topology), changes: topology.GetMembersVersion()}
}

// hasRemovals reports whether a member was ever removed. A listed member counts as one change.
func (s side) hasRemovals() bool { return s.changes > uint64(len(s.members)) }

// hasInitialMembers reports whether no member was ever added or removed. The cluster ID is a hash of
// the IDs of the initial members.
func (s side) hasInitialMembers() bool {
	return !s.hasRemovals() && member.ClusterID(s.members) == s.GetClusterId()
}

// firstRevision is the revision of a store that has never had a key.
const firstRevision = 1

// claimed returns the ID that the process stray has in the list of cluster, if it is a member of that
// cluster which has lost its data and begun a generation of its own. Otherwise it returns 0.
func claimed(cluster, stray side) uint64 {
	self := FindByID(stray.members, stray.GetMemberId())
	// The comparison of sizes ensures that two clusters never stop each other.
	if self.ID == 0 || !mayGiveWay(stray, cluster.InspectResponse) || len(stray.members) >= len(cluster.members) {
		return 0
	}
	sameCluster := cluster.GetClusterId() == stray.GetClusterId()
	// The stray's IDs derive from its token. A restore can give the cluster other IDs than its members' flags do.
	sameToken := sameCluster || cluster.token != "" && member.InitialID(self.PeerURLs, cluster.token) == self.ID
	for _, m := range cluster.members {
		// URLs are compared as text, because a stale name can resolve to any address.
		atAddress := slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(self.PeerURLs, url) })
		// An initial member that has never run in an empty cluster had no data there to lose.
		hadData := m.Name == self.Name && (m.HasRun() || cluster.GetOrigin() == peerv1.Origin_ORIGIN_RESTORED)
		// The member was added again to replace its lost data, but has started with its old flags.
		addedAgain := sameCluster && m.ID != self.ID && (m.Name == self.Name || m.Name == "")
		if atAddress && (hadData || addedAgain) && (sameToken || m.ID == self.ID) {
			return m.ID
		}
	}
	return 0
}

// mayGiveWay reports whether the generation of stray can be the accident of a member that has lost the
// data of cluster. It needs no member list of the cluster, which a claim does not carry.
func mayGiveWay(stray side, cluster *peerv1.InspectResponse) bool {
	switch {
	case stray.GetOrigin() != peerv1.Origin_ORIGIN_EMPTY, stray.GetGeneration() == 0:
		return false
	case !stray.hasInitialMembers(): // an operator has treated it as the real cluster
		return false
	case cluster.GetPredecessor() == stray.GetGeneration(): // the cluster got its data from the stray's
		return false
	case stray.GetRevision() == firstRevision: // stopping it makes no key unavailable
		return true
	}
	// Its keys are no accident if they are the only ones, or if its generation is the earlier one. The number
	// of a generation is the time of its start, so a clock that was behind leaves the member running.
	return cluster.GetRevision() != firstRevision && stray.GetGeneration() > cluster.GetGeneration()
}

// beganAgain reports whether the cluster of empty consists of members that the cluster of survivor has
// removed, and that have started without data and with their old flags.
func beganAgain(empty, survivor side) bool {
	// Equal cluster IDs mean equal initial members, so the survivor once listed them all.
	if empty.GetOrigin() != peerv1.Origin_ORIGIN_EMPTY || !empty.hasInitialMembers() ||
		empty.GetClusterId() != survivor.GetClusterId() || !survivor.hasRemovals() {
		return false
	}
	return !slices.ContainsFunc(empty.members, func(m member.Member) bool {
		kept := FindByID(survivor.members, m.ID).ID != 0
		return kept && (m.HasRun() || m.ID == empty.GetMemberId())
	})
}
