package kubernetes

import (
	"syscall"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestKills kills the leader, and then each process in turn, so that every watch loses its connection
// and its source at some point.
func TestKills(t *testing.T) {
	onBothShapes(t, func(t *testing.T, start starter) {
		cluster := startStore(t, start, framework.Options{})
		s := startSystem(t, cluster, cluster.Endpoints())
		s.requireUninterrupted(t, func() {
			for _, name := range append([]string{cluster.leader(t)}, cluster.Processes()...) {
				cluster.Kill(t, name, syscall.SIGKILL)
				s.awaitProgress(t, "without "+name)
				cluster.Start(t, name)
				s.awaitProgress(t, "after restarting "+name)
			}
		})
	})
}
