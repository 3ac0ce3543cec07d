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
	// Ticket must be durable and unused before anyone learns it.
	Ticket uint64
	// Listed are the members of --initial-cluster, including this one.
	Listed []member.Member
	// JoinOnly, if not empty, is why this process must not bootstrap.
	JoinOnly string
	// Callers prevent a bootstrap too, and their URLs must be inspected. They are stored with the ticket, in TicketPath.
	Callers    Callers
	TicketPath string

	previous []uint64 // the tickets of the last round, if all listed members were empty
}

// Step is what a Newcomer does next. Exactly one of Founders, Leader and Wait is set.
type Step struct {
	// Founders must be stored; the process then bootstraps.
	Founders []uint64
	// Leader names the cluster to join and the leader to ask.
	Leader *Report
	// Wait is the reason to start another round.
	Wait string
	// OneCluster means that members answer, and not with leaders of two generations. An operator may have added this
	// process to them, which takes precedence; see [Newcomer.MayTake].
	OneCluster bool
}

// Plan returns the value of InspectResponse.Plan while there are no Callers.
func (n *Newcomer) Plan() uint64 {
	if n.JoinOnly != "" {
		return 0
	}
	return member.ClusterID(n.Listed)
}

// Decide takes a round that began after the previous one ended. quiet means that no member has tried to
// connect to this process for longer than members pause between attempts.
func (n *Newcomer) Decide(reports Reports, quiet bool) Step {
	previous, members := n.previous, false
	n.previous = nil
	for _, url := range slices.Sorted(maps.Keys(reports)) {
		r := reports[url]
		if r.GetClusterId() == n.Plan() && slices.Contains(r.GetFounders(), n.Ticket) {
			return Step{Founders: r.GetFounders()}
		}
		members = members || r.GetMemberId() != 0
	}
	if members {
		leader, wait := reports.Leader()
		return Step{Leader: leader, Wait: wait, OneCluster: leader != nil || !reports.nameLeader()}
	}
	tickets, wait := n.emptyMembers(reports)
	n.previous = tickets
	switch {
	case wait != "":
		return Step{Wait: wait}
	case !quiet:
		return Step{Wait: "all listed members are empty; confirming that no other member is dialling this one: " +
			"if this lasts, add that cluster's members to --initial-cluster"}
	case !slices.Equal(previous, tickets):
		return Step{Wait: "confirming that all listed members are empty"}
	}
	return Step{Founders: tickets}
}

// emptyMembers returns the tickets of all listed members, or why they cannot bootstrap.
func (n *Newcomer) emptyMembers(reports Reports) (tickets []uint64, wait string) {
	switch {
	case n.JoinOnly != "":
		return nil, "no member of a cluster answers, and this member does not bootstrap one because " + n.JoinOnly
	case len(n.Callers) > 0:
		return nil, n.Callers.wait(reports, n.TicketPath)
	case len(n.Listed) == 1: // need not be reachable
		return []uint64{n.Ticket}, ""
	}
	for _, m := range n.Listed {
		r := reports.best(m.PeerURLs)
		switch {
		case r.InspectResponse == nil:
			return nil, fmt.Sprintf("%s does not answer and may have data; a new cluster needs every listed member: %s", m.Name, r.Problem)
		case r.GetPlan() == 0:
			return nil, m.Name + " has data or expects an existing cluster, so no new one is bootstrapped"
		case r.GetPlan() != n.Plan():
			return nil, m.Name + " has another --initial-cluster or --initial-cluster-token: a new cluster needs the same on every member"
		case (m.Name == n.Name) != (r.GetTicket() == n.Ticket), slices.Contains(tickets, r.GetTicket()):
			return nil, fmt.Sprintf("the peer URLs of %s reach another process: give each member its own name and URLs", m.Name)
		}
		tickets = append(tickets, r.GetTicket())
	}
	return tickets, ""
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
