package server

import "github.com/holdfastdb/holdfast/services/cluster/rollback"

// Seen returns how far the cluster's history is known to reach. If the cluster lost a part of that, the service would
// take new lease changes for repeated ones, and so never expire those leases.
func (s *Service) Seen() rollback.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return rollback.Position{Revision: s.revision, LeaseSequence: s.follower.Head()}
}
