package source

import (
	"context"

	"github.com/holdfastdb/holdfast/services/cluster/rollback"
)

// CheckRollbacks returns an error if the cluster has lost changes that the hub has seen, and nil when ctx is done.
func (f *Feeder) CheckRollbacks(ctx context.Context) error {
	seen := func() rollback.Position {
		return rollback.Position{Revision: max(f.received.Load(), f.probed.Load())}
	}
	return rollback.Detector{Cluster: f.config.Topology, Own: f.config.Own, Seen: seen}.Run(ctx)
}
