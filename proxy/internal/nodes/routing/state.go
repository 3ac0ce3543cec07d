package routing

import (
	"cmp"
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// NewTable returns the routing table for a state of the consensus tier. own is the endpoint of the node in
// this process, if any, and view is the lease-service membership.
func NewTable(state *cluster.State, own string, view *feedv1.View) *Table {
	t := &Table{Own: own, ClusterID: state.ClusterID, Leader: state.Leader, Term: state.Term, View: view, Hubs: hubs(state)}
	busy := false // whether the leader is busy
	for _, member := range state.Members {
		report, up := state.Reports[member.Address]
		t.Nodes = append(t.Nodes, Node{
			ID: member.ID, Endpoint: member.Address, Learner: member.Learner, Up: up, Unhealthy: report.GetUnhealthy(),
			Degraded: member.Degraded, Zone: report.GetZone(), Replica: up && report.ReplicaCurrent != nil,
			Current: report.GetReplicaCurrent() && t.Leader != 0 && report.GetTerm() == t.Term && report.GetLeader() == t.Leader,
			Follows: up && !member.Learner && !report.GetUnhealthy() &&
				t.Leader != 0 && report.GetTerm() == t.Term && report.GetLeader() == t.Leader,
		})
		busy = busy || member.ID == t.Leader && report.GetBusy()
	}
	t.SpareLeader = busy && own == "" && len(t.Readers()) > 1
	return t
}

// NewerView returns the lease-service membership with the higher epoch, or known if the epochs are equal.
// Both may be nil.
func NewerView(known, reported *feedv1.View) *feedv1.View {
	if known == nil || reported.GetEpoch() > known.GetEpoch() {
		return reported
	}
	return known
}

// hubs returns the watch-hubs that any node announces, sorted by name. For each name only the most recently
// started process counts, and it is omitted if any node reports it as draining.
func hubs(state *cluster.State) []Hub {
	newest := map[string]*consensusv1.Announcement{}
	for _, topology := range state.Reports {
		for _, service := range topology.GetServices() {
			if service.GetKind() != consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB || service.GetAddress() == "" {
				continue
			}
			have := newest[service.GetName()]
			if have == nil || service.GetRun() > have.GetRun() ||
				service.GetRun() == have.GetRun() && service.GetDraining() {
				newest[service.GetName()] = service
			}
		}
	}
	var hubs []Hub
	for name, service := range newest {
		if !service.GetDraining() {
			hubs = append(hubs, Hub{Name: name, Run: service.GetRun(), Address: service.GetAddress(), Zone: service.GetZone()})
		}
	}
	slices.SortFunc(hubs, func(a, b Hub) int { return cmp.Compare(a.Name, b.Name) })
	return hubs
}
