package source

import (
	"context"

	"github.com/holdfastdb/holdfast/services/cluster"
)

// CheckRollbacks returns an error if the cluster has lost changes that the hub has seen, and nil when ctx is done.
func (f *Feeder) CheckRollbacks(ctx context.Context) error {
	seen := func() cluster.Position {
		f.mu.Lock()
		defer f.mu.Unlock()
		return cluster.Position{Revision: max(f.busHead, f.directHead, f.probed)}
	}
	return cluster.RollbackDetector{Cluster: f.config.Topology, Own: f.config.Own, Seen: seen}.Run(ctx)
}
