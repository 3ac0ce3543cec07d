package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Each run is shorter than the retention, and than the interval between two checks of either mode.
func TestAMemberThatRestartsOftenCompacts(t *testing.T) {
	const runs, runTime = 12, 50 * time.Second
	for mode, retention := range map[string]string{"periodic": "9m", "revision": "10"} {
		sim.Run(t, mode, func(t *testing.T) {
			flags := []string{"--auto-compaction-mode=" + mode, "--auto-compaction-retention=" + retention}
			c := framework.Standalone(t, framework.Options{Args: flags})
			client := c.Client(t)
			var revisions []int64
			for run := range runs {
				if run > 0 {
					c.Kill(t, "s1", syscall.SIGKILL)
					c.Start(t, "s1")
					client = c.Client(t)
				}
				written, err := client.Put(bounded(t), "key", "value")
				require.NoError(t, err)
				revisions = append(revisions, written.Header.GetRevision())
				time.Sleep(runTime) // simulated
			}
			_, err := client.Get(bounded(t), "key", clientv3.WithRev(revisions[0]-1))
			require.ErrorIs(t, err, rpctypes.ErrCompacted)
			_, err = client.Get(bounded(t), "key", clientv3.WithRev(revisions[2]))
			require.NoError(t, err, "the retention is kept")
		})
	}
}
