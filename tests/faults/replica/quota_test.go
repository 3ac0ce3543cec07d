package replica

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The same data takes more space on a replica without --compress-values. Only the voters' quota may stop writes.
func TestAReplicaAboveTheQuotaStopsNoWrites(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const quota, valueBytes = 2 << 20, 100_000
		c := framework.Standalone(t, framework.Options{Args: []string{
			auto, "--compress-values", fmt.Sprint("--quota-backend-bytes=", quota), "--backend-batch-interval=50ms",
		}})
		client := c.ClientAt(t, c.Endpoints()[0])
		id := addReplica(t, c, "s2", "--compress-values=false")

		// A member checks its size twice a second, so it would notice long before it has twice the quota.
		written := 0
		grow := func(bytes int64) {
			require.EventuallyWithT(t, func(collect *assert.CollectT) {
				written++
				_, err := client.Put(bounded(t), fmt.Sprint("k", written), strings.Repeat("v", valueBytes))
				require.NoError(collect, err)
				status, err := client.Status(bounded(t), c.ClientURL("s2"))
				require.NoError(collect, err)
				require.Greater(collect, status.DbSizeInUse, bytes)
			}, timeout, poll)
		}
		grow(2 * quota)

		// The role counts, not the flag.
		c.Kill(t, "s2", syscall.SIGTERM)
		c.Wait(t, "s2")
		c.Redefine("s2", func(p *runner.Process) { p.Args = append(p.Args, "--replica=false") })
		c.Launch(t, "s2") // a learner is not ready
		grow(4 * quota)
		alarms, err := client.AlarmList(bounded(t))
		require.NoError(t, err)
		require.Empty(t, alarms.Alarms)

		// As a voter it would stop writes, so it is promoted only with a higher quota.
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			_, err = client.MemberPromote(bounded(t), id)
			require.NotErrorIs(collect, err, rpctypes.ErrMemberLearnerNotReady)
		}, timeout, poll)
		require.ErrorContains(t, err, "exceeds its quota")
		c.Kill(t, "s2", syscall.SIGTERM)
		c.Wait(t, "s2")
		c.Redefine("s2", func(p *runner.Process) { p.Args = append(p.Args, fmt.Sprint("--quota-backend-bytes=", 8*quota)) })
		c.Launch(t, "s2")
		grow(5 * quota)
		harness.Promote(t, client, id)

		// The quota applies again once it votes.
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			written++
			_, err := client.Put(bounded(t), fmt.Sprint("k", written), strings.Repeat("v", valueBytes))
			require.ErrorIs(collect, err, rpctypes.ErrNoSpace)
		}, timeout, poll)
		alarms, err = client.AlarmList(bounded(t))
		require.NoError(t, err)
		require.Len(t, alarms.Alarms, 1)
		require.Equal(t, id, alarms.Alarms[0].MemberID)
	})
}
