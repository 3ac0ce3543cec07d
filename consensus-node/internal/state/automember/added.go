package automember

import (
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// Added reports whether an operator added m to a cluster with this token, and m has not started since. An initial
// member that was found through DNS has no name at first either, but may have voted.
func Added(m member.Member, token string) bool {
	return !m.Started() && !Automatic(m.ID) && m.ID != member.InitialID(m.PeerURLs, token)
}

// Roster is the member list that one member has applied.
type Roster struct {
	ClusterID, Leader uint64
	List              *member.List
}

// MayTake decides whether an empty process takes the ID of added, which is [Added] at its URLs in the roster found.
// others are the rosters of all members that answer, by member ID. No leader is needed, because a new voter may be
// part of every quorum. If take is false and wait is empty, the entry does not concern the process.
func (n *Newcomer) MayTake(added member.Member, found Roster, others map[uint64]Roster, reports Reports) (take bool, wait string) {
	if r := reports.best(added.PeerURLs); r.InspectResponse != nil && r.GetTicket() != n.DirID {
		return false, fmt.Sprintf("another process answers at %v, the peer URLs of the added member %x", added.PeerURLs, added.ID)
	}
	confirmed, byLeader := 0, false
	for id, roster := range others {
		m, listed := roster.List.Get(added.ID)
		switch self, _ := roster.List.Get(id); {
		case roster.ClusterID != found.ClusterID:
		case m.Started(), !listed && roster.Leader == id:
			return false, ""
		case listed && !self.Learner:
			confirmed, byLeader = confirmed+1, byLeader || roster.Leader == id
		}
	}
	// Half of the voters include one of each quorum that may have recorded the member's start.
	if voters, _ := found.List.Voters(); !byLeader && 2*confirmed < voters {
		return false, fmt.Sprintf("an operator added member %x at this process's peer URLs, but only %d of %d voters confirm that it "+
			"has never started: start the other voters", added.ID, confirmed, voters)
	}
	return true, ""
}
