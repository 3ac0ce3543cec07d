package server

import (
	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// surroundings returns the leader's term and the proxies that the nodes report.
func surroundings(state *cluster.State) assignment.Surroundings {
	s := assignment.Surroundings{Partial: 2*len(state.Reports) <= len(state.Members)}
	if state.Leader != 0 {
		s.Term = state.Term
	}
	for _, report := range state.Reports {
		for _, service := range report.GetServices() {
			if service.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_PROXY {
				s.Proxies = append(s.Proxies, service.GetRun())
			}
		}
	}
	return s
}
