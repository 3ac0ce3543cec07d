package app

import (
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// joined reports whether the member in this process, if there is one at own, has applied the entry that added it,
// and so has the cluster's data.
func joined(state *cluster.State, own string) bool {
	report := state.Reports[own]
	return own == "" || slices.ContainsFunc(report.GetMembers(), func(m *consensusv1.Member) bool { return m.GetId() == report.GetMemberId() })
}
