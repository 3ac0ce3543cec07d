package automember

import (
	"fmt"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// join decides on a Join or a Release. It checks everything before the first change, so that no member is
// removed for a successor that cannot join.
func (c *Cluster) join(r *peerv1.ReconcileRequest) Decision {
	own, added := c.List.Get(r.GetTicket())
	switch {
	case c.List.IsRemoved(r.GetTicket()):
		return Decision{Removed: true}
	case r.GetName() == "":
		return waitf("a member needs a name")
	case c.retired(r.GetName()):
		return waitf(`a resize has retired the name %s: stop this member, or run "resize" with an --initial-cluster that lists it`, r.GetName())
	case !c.reaches(r):
		return c.unreached(r)
	case added && own.Name == r.GetName() && slices.Equal(own.PeerURLs, r.GetPeerUrls()):
		return Decision{}
	case added:
		return remove(own, "its flags changed while it was joining")
	}
	replaced, decision := c.predecessors(r)
	switch {
	case decision.Wait != "":
		return decision
	case len(replaced) > 0:
		return remove(replaced[0], "it is gone, and a process without its data has its name")
	case !ReplicaID(r.GetTicket()) && WasOperatorsLearner(r.GetName(), c.List.Former(), false): // no listed member has the name
		return LeaveToOperator(r.GetName(), nil)
	case r.GetGoal() == Release:
		return Decision{}
	}
	return addLearner(r.GetTicket(), r.GetName(), r.GetPeerUrls(), "it asked to join")
}

func addLearner(id uint64, name string, urls []string, why string) Decision {
	return Decision{Kind: member.Add, Member: &journalv1.MemberContext{MemberId: id, Name: name, PeerUrls: urls, Learner: true}, Why: why}
}

// predecessors returns the members that the caller replaces, or a reason to wait.
func (c *Cluster) predecessors(r *peerv1.ReconcileRequest) (replaced []member.Member, _ Decision) {
	var others []member.Member
	for _, m := range c.List.Members() {
		sharesURL := slices.ContainsFunc(m.PeerURLs, func(url string) bool { return c.Reports[url].GetTicket() == r.GetTicket() })
		switch {
		case m.Name != r.GetName() && !sharesURL:
			others = append(others, m)
		case r.GetTakesAddedId() && Added(m, c.Token) && sameURLs(m.PeerURLs, r.GetPeerUrls()):
			return nil, waitf("an operator added member %x at %v: this process takes that ID once --initial-cluster lists it there", m.ID, m.PeerURLs)
		case m.Name != r.GetName() && m.Started():
			return nil, waitf(`member %x (%s) has this member's peer URL: fix --name or the URL, or run "member remove %[1]x"`, m.ID, m.Name)
		case !m.Learner && ReplicaID(r.GetTicket()):
			return nil, waitf(`member %x (%s) is a voter, which a replica does not replace: give the replica another --name, or drop --replica`, m.ID, m.Name)
		case !c.gone(m):
			return nil, waitf(`member %x (%s) may still be running at %v: stop it or, if it is permanently lost, run "member remove %[1]x"`,
				m.ID, m.Name, m.PeerURLs)
		case OperatorsLearner(m) && !ReplicaID(r.GetTicket()):
			return nil, LeaveToOperator(m.Name, c.List.Members())
		default:
			replaced = append(replaced, m)
		}
	}
	return replaced, c.checkRoom(others)
}

// OperatorsLearner reports whether m is a learner that an operator added and that has run. Its successor would be promoted.
func OperatorsLearner(m member.Member) bool { return m.Learner && m.Started() && !Automatic(m.ID) }

// WasOperatorsLearner reports whether the named member is an [OperatorsLearner], or returns before if it is not among members.
func WasOperatorsLearner(name string, members []member.Member, before bool) bool {
	if i := slices.IndexFunc(members, func(m member.Member) bool { return m.Name == name }); i >= 0 {
		return OperatorsLearner(members[i])
	}
	return before
}

// RoleOf returns the value of InspectResponse.OperatorsLearner for a name.
func RoleOf(name string, list *member.List) (operatorsLearner *bool) {
	for _, m := range slices.Concat(list.Members(), list.Former()) {
		if m.Started() && m.Name == name {
			return new(OperatorsLearner(m))
		}
	}
	return nil
}

// LeaveToOperator returns the advice for the named [OperatorsLearner], which may have been removed from members.
func LeaveToOperator(name string, members []member.Member) Decision {
	remove := ""
	if i := slices.IndexFunc(members, func(m member.Member) bool { return m.Name == name }); i >= 0 {
		remove = fmt.Sprintf(`run "member remove %x", `, members[i].ID)
	}
	return waitf(`%s is a learner that an operator added, and an automatic join would make it a voter: stop it, `+
		`%smove its data directory away and add it again with "member add", and --learner to keep that role; or start it with --replica`, name, remove)
}

// checkRoom returns a reason to wait unless a learner can be added to the members.
func (c *Cluster) checkRoom(members []member.Member) Decision {
	var learners uint32
	for _, m := range members {
		if c.Stalled(m) {
			continue
		}
		if Joining(m) {
			return waitf("member %x (%s) is joining, and members join one at a time", m.ID, m.Name)
		}
		if m.Learner && !Replica(m) {
			learners++
		}
	}
	if learners >= c.LearnersMax {
		return waitf("the cluster has %d learners and no room for another: promote or remove one, or raise --max-learners", learners)
	}
	return Decision{}
}

// Stalled reports whether m cannot finish its join because of its own storage, such as a volume that is too small for
// the snapshot. It stays, because a removed one would only join again, but holds up no other change and does not count
// towards LearnersMax.
func (c *Cluster) Stalled(m member.Member) bool {
	r := c.Reports.best(m.PeerURLs)
	return Joining(m) && r.GetMemberId() == m.ID && r.GetFaulty()
}

// gone reports whether there is evidence that m does not run. A member that does not answer may
// only be paused, so it does not count as gone.
func (c *Cluster) gone(m member.Member) bool {
	link := c.Links[m.ID]
	return !link.Connected && !slices.ContainsFunc(m.PeerURLs, func(url string) bool {
		if r := c.Reports[url]; r.InspectResponse != nil {
			return r.GetMemberId() == m.ID
		}
		return !c.Reports[url].Refused || link.DownTimeouts < refusedTimeouts
	})
}
