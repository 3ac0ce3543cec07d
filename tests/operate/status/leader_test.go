package status

import (
	"syscall"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// moveLeader asks each member to hand over to the target, and returns their errors.
func moveLeader(t *testing.T, c *framework.Cluster, target uint64) (errs []error) {
	t.Helper()
	for _, endpoint := range c.Endpoints() {
		_, err := c.ClientAt(t, endpoint).MoveLeader(t.Context(), target)
		errs = append(errs, err)
	}
	return errs
}

func TestLeadershipFollowsPriority(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{
			Args:  []string{"--leader-priority=east=2,s2=1"},
			Extra: map[string][]string{"s3": {"--zone=east"}},
		})
		harness.AwaitMetrics(t, c, "s3", "etcd_server_is_leader 1")
		c.Kill(t, "s3", syscall.SIGTERM)
		c.Wait(t, "s3")
		harness.AwaitMetrics(t, c, "s2", "etcd_server_is_leader 1")
		c.Start(t, "s3")
		harness.AwaitMetrics(t, c, "s3", "etcd_server_is_leader 1")
	})
}
