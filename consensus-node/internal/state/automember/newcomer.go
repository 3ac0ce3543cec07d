package automember

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// Newcomer decides for a process that has no usable data.
type Newcomer struct {
	Name string
	// DirID is the directory ID. It must be stored durably, and Raft must not have run with it, before
	// any other process learns it.
	DirID uint64
	// Listed are the members of --initial-cluster, including this one.
	Listed []member.Member
	// JoinOnly, if not empty, is why this process must not bootstrap.
	JoinOnly string
	// Callers are the members that have contacted this process. They prevent a bootstrap too, and their
	// URLs must be inspected. They are stored in the file JoinStatePath.
	Callers       Callers
	JoinStatePath string

	previous []uint64 // the directory IDs of the last round, if all listed members were empty
}

// Step is what a Newcomer does next. Exactly one of Founders, Leader and Wait is set.
type Step struct {
	// Founders are the directory IDs of all initial members. The process stores them and then
	// bootstraps.
	Founders []uint64
	// Leader names the cluster to join and the leader to ask.
	Leader *Report
	// Wait is the reason to start another round.
	Wait string
	// OneCluster means that members answer, and not with leaders of two generations. An operator may have added this
	// process to them, which takes precedence; see [Newcomer.MayTake].
	OneCluster bool
}

// BootstrapClusterID returns the ID of the cluster that this process would bootstrap, or 0 if it
// must not bootstrap. While there are no Callers, it is the value of InspectResponse.Plan.
func (n *Newcomer) BootstrapClusterID() uint64 {
	if n.JoinOnly != "" {
		return 0
	}
	return member.ClusterID(n.Listed)
}

// Decide returns the next step from the reports of one round, which must have begun after the
// previous round ended. quiet means that no member has tried to connect to this process for longer
// than members pause between attempts.
func (n *Newcomer) Decide(reports Reports, quiet bool) Step {
	previous, members := n.previous, false
	n.previous = nil
	for _, url := range slices.Sorted(maps.Keys(reports)) {
		r := reports[url]
		if r.GetClusterId() == n.BootstrapClusterID() && slices.Contains(r.GetFounders(), n.DirID) {
			return Step{Founders: r.GetFounders()}
		}
		members = members || r.GetMemberId() != 0
	}
	if members {
		leader, wait := reports.Leader()
		return Step{Leader: leader, Wait: wait, OneCluster: leader != nil || !reports.nameLeader()}
	}
	dirIDs, wait := n.emptyMembers(reports)
	n.previous = dirIDs
	switch {
	case wait != "":
		return Step{Wait: wait}
	case !quiet:
		return Step{Wait: "all listed members are empty; confirming that no other member is dialling this one: " +
			"if this lasts, add that cluster's members to --initial-cluster"}
	case !slices.Equal(previous, dirIDs):
		return Step{Wait: "confirming that all listed members are empty"}
	}
	return Step{Founders: dirIDs}
}

// emptyMembers returns the directory IDs of all listed members, or why they cannot bootstrap.
func (n *Newcomer) emptyMembers(reports Reports) (dirIDs []uint64, wait string) {
	switch {
	case n.JoinOnly != "":
		return nil, "no member of a cluster answers, and this member does not bootstrap one because " + n.JoinOnly
	case len(n.Callers) > 0:
		return nil, n.Callers.wait(reports, n.JoinStatePath)
	case len(n.Listed) == 1: // need not be reachable
		return []uint64{n.DirID}, ""
	}
	for _, m := range n.Listed {
		r := reports.best(m.PeerURLs)
		switch {
		case r.InspectResponse == nil:
			return nil, fmt.Sprintf("%s does not answer and may have data; a new cluster needs every listed member: %s", m.Name, r.Problem)
		case r.GetPlan() == 0:
			return nil, m.Name + " has data or expects an existing cluster, so no new one is bootstrapped"
		case r.GetPlan() != n.BootstrapClusterID():
			return nil, m.Name + " has another --initial-cluster or --initial-cluster-token: a new cluster needs the same on every member"
		case (m.Name == n.Name) != (r.GetTicket() == n.DirID), slices.Contains(dirIDs, r.GetTicket()):
			return nil, fmt.Sprintf("the peer URLs of %s reach another process: give each member its own name and URLs", m.Name)
		}
		dirIDs = append(dirIDs, r.GetTicket())
	}
	return dirIDs, ""
}

func (r Reports) nameLeader() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r)), r.hasLeader)
}

// hasLeader reports whether a member names a leader that is not known to be wiped. A learner never campaigns, and so
// keeps naming its last leader.
func (r Reports) hasLeader(report Report) bool {
	return len(report.GetLeaderUrls()) > 0 && !r.best(report.GetLeaderUrls()).GetEmpty()
}

// Leader returns the report that names the most recent leader, or why there is none to ask.
func (r Reports) Leader() (leader *Report, wait string) {
	wait = "no member of the cluster answers"
	var from string
	for _, url := range slices.Sorted(maps.Keys(r)) {
		switch report := r[url]; {
		case report.InspectResponse == nil:
			wait += "; " + report.Problem
		case report.GetMemberId() == 0:
		case !r.hasLeader(report):
			wait = fmt.Sprintf("the member at %s has data, but its cluster has no leader: start the other members that have data or, "+
				"if a majority is permanently lost, restart one with --force-new-cluster", url)
		case leader != nil && (leader.GetClusterId() != report.GetClusterId() || leader.GetGeneration() != report.GetGeneration()):
			return nil, fmt.Sprintf("the members at %s and %s belong to different clusters or generations, each with a leader: stop one of them", from, url)
		case leader == nil || report.GetTerm() > leader.GetTerm():
			leader, from = &report, url
		}
	}
	if leader != nil {
		return leader, ""
	}
	return nil, wait
}
