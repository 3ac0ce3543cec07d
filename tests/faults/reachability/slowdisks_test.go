package reachability

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// An election takes two syncs in a row, which must not count against the election timeout.
func TestSlowDisksElectALeaderAtTheFirstAttempt(t *testing.T) {
	t.Parallel()
	for _, sync := range []time.Duration{1500 * time.Millisecond, 2500 * time.Millisecond} {
		sim.Run(t, sync.String(), func(t *testing.T) {
			r := startRig(t, framework.StandaloneCluster)
			survivor := r.ClientAt(t, r.ClientURL(r.follower))
			before, err := survivor.Status(bounded(t), r.ClientURL(r.follower))
			require.NoError(t, err)
			for _, name := range harness.Members(r.Cluster) {
				disk := world.Current().Machine(name)
				disk.SetSyncTime(sync)
				defer disk.SetSyncTime(world.SyncDefault)
			}
			r.Kill(t, r.leader, syscall.SIGKILL)

			status := func() *clientv3.StatusResponse {
				response, err := survivor.Status(bounded(t), r.ClientURL(r.follower))
				require.NoError(t, err)
				return response
			}
			// A simulated sync takes up to twice the time that was set.
			for end := time.Now().Add(2*time.Second + 4*sync); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				if leader := status().Leader; leader != 0 && leader != before.Leader {
					break
				}
			}
			time.Sleep(time.Second) // simulated; the new leader must not hand over
			require.NotContains(t, []uint64{0, before.Leader}, status().Leader)
			require.Equal(t, before.RaftTerm+1, status().RaftTerm)
		})
	}
}
