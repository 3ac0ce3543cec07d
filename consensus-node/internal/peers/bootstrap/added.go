package bootstrap

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// findAdded returns the member that an operator added for this process, or a reason to wait, or neither. It reads
// the member lists as a join without --auto-membership does, and so works with a cluster of any release.
func (e *entrant) findAdded(ctx context.Context, reports automember.Reports) (_ *datadir.Joined, wait string) {
	self, err := e.flagged.Self()
	if err != nil {
		return nil, ""
	}
	var urls []string
	for url, r := range reports {
		if r.GetMemberId() != 0 {
			urls = append(append(urls, url), r.GetLeaderUrls()...)
		}
	}
	rosters := e.rosters(ctx, urls)
	for _, id := range slices.Sorted(maps.Keys(rosters)) {
		found := rosters[id]
		unstarted := slices.DeleteFunc(slices.Clone(found.List.Members()), func(m member.Member) bool { return !automember.Added(m, e.Token) })
		added := findByURLs(ctx, unstarted, self.PeerURLs)
		if added == nil {
			continue
		}
		for _, m := range found.List.Members() { // --initial-cluster may not list all
			urls = append(urls, m.PeerURLs...)
		}
		take, wait := e.core.MayTake(*added, found, e.rosters(ctx, urls), reports)
		switch {
		case take && e.unusable != nil:
			return nil, fmt.Sprintf("an operator added member %x at this process's peer URLs: empty --data-dir to start as that member", added.ID)
		case take:
			return &datadir.Joined{ClusterID: found.ClusterID, Members: found.List.Members(), Self: added.ID}, ""
		}
		return nil, wait
	}
	return nil, ""
}

// keepRole returns a reason to wait if the process would replace an operator's learner. The leader refuses that too, but
// not if it runs an earlier release or has removed the learner.
func (e *entrant) keepRole(ctx context.Context, leader *automember.Report) (wait string, _ error) {
	if e.Auto.Replica {
		return "", nil
	}
	var members []member.Member
	for _, roster := range e.rosters(ctx, leader.GetLeaderUrls()) {
		members = roster.List.Members()
	}
	learner, err := e.ticket.role(e.Name, members)
	if !learner {
		return "", err
	}
	return automember.LeaveToOperator(e.Name, members).Wait, err
}

// rosters returns the member lists of the members that answer at urls, by member ID.
func (e *entrant) rosters(ctx context.Context, urls []string) map[uint64]automember.Roster {
	rosters := map[uint64]automember.Roster{}
	for _, t := range e.client.Topologies(ctx, slices.Compact(slices.Sorted(slices.Values(urls)))) {
		if members := membersOf(t); len(members) > 0 {
			rosters[t.GetMemberId()] = automember.Roster{
				ClusterID: t.GetClusterId(), Leader: t.GetLeader(), List: member.NewList(members, nil, member.Version{}),
			}
		}
	}
	return rosters
}
