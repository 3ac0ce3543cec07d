package bootstrap

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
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
		urls = append(urls, peers.PeerURLs(found.List.Members(), 0)...) // --initial-cluster may not list all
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

// keepRole keeps the process from replacing a learner that an operator added. It returns a reason to wait, or an error if
// the process has that learner's data. The leader refuses such a join too.
//
// The leader's knowledge of the role takes precedence over the directory's, which may be a copy from before a promotion.
func (e *entrant) keepRole(ctx context.Context, leader *automember.Report) (wait string, _ error) {
	if e.Auto.Replica {
		return "", nil
	}
	var members []member.Member
	for _, roster := range e.rosters(ctx, leader.GetLeaderUrls()) {
		members = roster.List.Members()
	}
	known, err := e.client.RoleOf(ctx, leader.GetLeaderUrls(), e.Name)
	if err != nil {
		return "the request to the leader failed: " + status.Convert(err).Message(), nil
	}
	role := func(recorded bool) bool {
		if known != nil {
			return *known
		}
		return automember.WasOperatorsLearner(e.Name, members, recorded)
	}
	if e.ranAsLearner = e.ranAsLearner && role(true); e.ranAsLearner {
		return "", fmt.Errorf(`%w; this member last ran as a learner that an operator added, which --auto-membership does not `+
			`replace: to keep that role, run "member add --learner" before you start it on an empty directory`, e.unusable.Cause)
	}
	learner, err := e.state.updateRole(role)
	if !learner {
		return "", err
	}
	return automember.LeaveToOperator(e.Name, members).Wait, err
}

// rosters returns the member lists of the members that answer at urls, by member ID.
func (e *entrant) rosters(ctx context.Context, urls []string) map[uint64]automember.Roster {
	rosters := map[uint64]automember.Roster{}
	for _, t := range e.client.Topologies(ctx, slices.Compact(slices.Sorted(slices.Values(urls)))) {
		if members := peers.MembersOf(t); len(members) > 0 {
			rosters[t.GetMemberId()] = automember.Roster{
				ClusterID: t.GetClusterId(), Leader: t.GetLeader(), List: member.NewList(members, nil, member.Version{}),
			}
		}
	}
	return rosters
}
