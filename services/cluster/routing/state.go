package routing

import (
	"cmp"
	"slices"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// With returns a copy of the table for a state of the consensus tier, which began at the given time.
func (t *Table) With(state *cluster.State, now time.Time) *Table {
	next := *t
	next.ClusterID, next.Leader, next.Term, next.LeaderBusy = state.ClusterID, state.Leader, state.Term, false
	next.Nodes, next.Unlisted, next.Hubs = nil, nil, hubs(state)
	if t.HasLeader() {
		next.LeaderlessSince, next.LastLeader = now, t.Leader
	}
	next.Fenced, next.LeaderStalled = false, false
	for _, report := range state.Reports {
		next.LeaseMembership = NewerLeaseMembership(next.LeaseMembership, report.GetLeaseMembership())
		next.Fenced = next.Fenced || report.GetFenced()
		next.AuthVersion = max(next.AuthVersion, api.AuthVersion(report.GetAuthVersion()))
	}
	own := state.Reports[t.Own]
	next.OwnLeaderless = own != nil && own.GetLeader() == 0
	_, leaderReports := state.Reports[state.Member(state.Leader).Address]
	for _, member := range state.Members {
		report, up := state.Reports[member.Address]
		knowsLeader := state.Leader != 0 && report.GetTerm() == state.Term && report.GetLeader() == state.Leader
		next.Nodes = append(next.Nodes, Node{
			ID: member.ID, Endpoint: member.Address, Zone: report.GetZone(), Learner: member.Learner, Up: up,
			Replica:   up && report.ReplicaCurrent != nil,
			Follows:   knowsLeader && !report.GetUnhealthy() && (!member.Learner || report.GetReplicaCurrent()),
			Unhealthy: report.GetUnhealthy(), Degraded: member.Degraded, Applied: report.GetApplied(),
		})
		next.LeaderBusy = next.LeaderBusy || member.ID == state.Leader && report.GetBusy()
		// The other members hear of a stall with the leader's heartbeats, even if this proxy does not reach it.
		stalled := report.GetStalled() || !leaderReports && report.GetWritesStalled()
		next.LeaderStalled = next.LeaderStalled || knowsLeader && stalled
	}
	for _, e := range state.Endpoints {
		if next.Node(e.Address).Endpoint == "" {
			next.Unlisted = append(next.Unlisted, Node{Endpoint: e.Address, Up: state.Reports[e.Address] != nil})
		}
	}
	return &next
}

// NewerLeaseMembership returns the membership with the higher epoch, or known if the epochs are equal.
// Both may be nil.
func NewerLeaseMembership(known, reported *feedv1.View) *feedv1.View {
	if known == nil || reported.GetEpoch() > known.GetEpoch() {
		return reported
	}
	return known
}

// hubs returns the watch-hubs that any node announces, sorted by name and address. Several may share a name. For each
// address only the most recently started process counts, and it is omitted if any node reports it as draining.
func hubs(state *cluster.State) []Hub {
	type place struct{ name, address string }
	newest := map[place]*consensusv1.Announcement{}
	for _, topology := range state.Reports {
		for _, service := range topology.GetServices() {
			if service.GetKind() != consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB || service.GetAddress() == "" {
				continue
			}
			at := place{service.GetName(), state.ServiceAddress(service.GetRun(), service.GetAddress())}
			if have := newest[at]; have == nil || service.GetRun() > have.GetRun() || service.GetRun() == have.GetRun() && service.GetDraining() {
				newest[at] = service
			}
		}
	}
	var hubs []Hub
	for at, service := range newest {
		if !service.GetDraining() {
			hubs = append(hubs, Hub{Name: at.name, Run: service.GetRun(), Address: at.address, Zone: service.GetZone()})
		}
	}
	slices.SortFunc(hubs, func(a, b Hub) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address)) })
	return hubs
}
