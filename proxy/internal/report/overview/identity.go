package overview

import (
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

// identify sets the fields by which a caller decides whether two overviews describe the same cluster.
func identify(overview *statusv1.OverviewResponse, state *cluster.State, members []member) {
	overview.ClusterId = state.ClusterID
	if state.History != (generation.ID{}) {
		overview.Generation = new(state.History.Generation)
	}
	for _, m := range members {
		overview.Revision = max(overview.GetRevision(), m.status.GetHeader().GetRevision())
		leads := slices.ContainsFunc(overview.GetInstances(), func(i *statusv1.Instance) bool {
			return i.GetMemberId() == m.ID && i.GetRole() == statusv1.Role_ROLE_LEADER
		})
		if leads && !m.stalled {
			overview.Leadership = &statusv1.Leadership{MemberId: m.ID, Term: m.status.GetRaftTerm(), Run: m.description.GetRun()}
		}
	}
}
