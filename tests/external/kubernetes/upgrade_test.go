package kubernetes

import (
	"slices"
	"syscall"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestRollingUpgrade replaces the programs of the latest release in the order of docs/operations.md.
func TestRollingUpgrade(t *testing.T) {
	onBothShapes(t, func(t *testing.T, start starter) {
		cluster := startStore(t, start, framework.Options{Build: framework.Released})
		s := startSystem(t, cluster, cluster.Endpoints())
		s.requireUninterrupted(t, func() {
			leader := cluster.leader(t)
			for _, name := range slices.Concat(except(cluster.members(), leader), []string{leader}, cluster.services()) {
				cluster.Kill(t, name, syscall.SIGTERM)
				cluster.Wait(t, name)
				cluster.UseBuild(t, name, framework.Program)
				cluster.Start(t, name)
				s.awaitProgress(t, "after upgrading "+name)
			}
		})
	})
}
