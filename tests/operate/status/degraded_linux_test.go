package status

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/impair"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// slowSync stands out even on an overloaded machine.
const slowSync = 700 * time.Millisecond

// simulatedDisk returns a function that makes each sync of a simulated member take the given time on average.
func simulatedDisk(name string) (slow func(time.Duration)) {
	return func(d time.Duration) { world.Current().Machine(name).SetSyncTime(max(d*2/3, world.SyncDefault)) }
}

// impairedDisk restarts a real member with the current build, and returns a function that delays each of its syncs.
func impairedDisk(t *testing.T, c *framework.Cluster, name string) (slow func(time.Duration)) {
	t.Helper()
	dir, err := os.MkdirTemp("", "disk")
	require.NoError(t, err)
	disk, err := impair.NewDisk(filepath.Join(dir, "socket"))
	require.NoError(t, err)
	t.Cleanup(func() { c.Stop(t); disk.Close(); os.RemoveAll(dir) }) // Close waits for the member to exit
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
	c.Redefine(name, func(p *runner.Process) { p.Path, p.Args = disk.Wrap(framework.Program(t, "holdfast"), p.Args) })
	c.Start(t, name)
	return func(d time.Duration) { disk.Slow(d, 1) }
}

// leadUnderLoad makes a member other than s2 lead, returns its ID, and writes until the test ends. It then resets the member's disk.
func leadUnderLoad(t *testing.T, c *framework.Cluster, name string, slow func(time.Duration)) (id uint64) {
	t.Helper()
	client := c.ClientAt(t, c.ClientURL("s2"))
	id = harness.MoveLeader(t, c, name)
	var writing sync.WaitGroup
	writing.Go(func() {
		for clock.Pause(t.Context(), poll) == nil {
			client.Put(t.Context(), "load", "")
		}
	})
	t.Cleanup(func() { slow(0); writing.Wait() })
	return id
}

func TestADegradedMemberGivesUpItsWork(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, slow := framework.StandaloneCluster(t, framework.Options{}), simulatedDisk("s1")
		s1 := leadUnderLoad(t, c, "s1", slow)
		ill := c.ClientURL("s1")
		client := c.ClientAt(t, ill)
		ctx, cancel := context.WithTimeout(t.Context(), 6*timeout)
		defer cancel()
		events := client.Watch(clientv3.WithRequireLeader(ctx), "k")
		var leases []clientv3.LeaseID
		for range 40 {
			granted, err := client.Grant(t.Context(), 600)
			require.NoError(t, err)
			leases = append(leases, granted.ID)
		}
		harness.AwaitMetrics(t, c, "s1", `holdfast_lease_owned [1-9]\d*`, "holdfast_watch_hub_watchers 1")

		slow(slowSync)
		harness.AwaitMetrics(t, c, "s1", `holdfast_member_degraded{cause="disk"} 1`, "etcd_server_is_leader 0", "holdfast_lease_owned 0", "holdfast_watch_hub_watchers 0")
		awaitLog(t, c, `a member is degraded.*"cause":"disk","commit_delay":"[\d.]+m?s","others_commit_delay":`)
		awaitVerdict(t, c.ClientURL("s2"), 0, stillWorks, `^degraded: Much slower .*: s1$`, `^s1 +follower .*\(degraded: disk\)$`)
		requireProbesPass(t, c, ill)
		require.Contains(t, moveLeader(t, c, s1), rpctypes.ErrBadLeaderTransferee)

		// Its clients need its disk for nothing.
		slow(time.Hour)
		for _, value := range []string{"1", "2", "3"} {
			_, err := client.Put(ctx, "k", value)
			require.NoError(t, err)
			for _, options := range [][]clientv3.OpOption{nil, {clientv3.WithSerializable()}} {
				got, err := client.Get(ctx, "k", options...)
				require.NoError(t, err)
				require.Equal(t, value, string(got.Kvs[0].Value))
			}
			require.Len(t, (<-events).Events, 1)
		}
		for _, id := range leases {
			_, err := client.KeepAliveOnce(ctx, id)
			require.NoError(t, err)
		}

		// It is still degraded after a restart, and becomes ready all the same.
		c.Kill(t, "s1", syscall.SIGKILL)
		c.Wait(t, "s1")
		slow(slowSync / 4)
		c.Start(t, "s1")
		harness.AwaitMetrics(t, c, "s1", `holdfast_member_degraded{cause="disk"} 1`)
	})
}

func TestResizeHandsOverToAMemberThatIsNotDegraded(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, slow := framework.StandaloneCluster(t, framework.Options{Args: []string{"--auto-membership"}}), simulatedDisk("s3")
		leadUnderLoad(t, c, "s3", slow)
		slow(slowSync)
		harness.AwaitMetrics(t, c, "s3", `holdfast_member_degraded{cause="disk"} 1`)
		slow(slowSync / 6) // a resize waits while a member that stays lags by half an election timeout
		harness.MoveLeader(t, c, "s1")
		stay := "--initial-cluster=s2=" + c.PeerURL("s2") + ",s3=" + c.PeerURL("s3")
		requireSuccess(t, "holdfast", "resize", "--initial-cluster-token=holdfast-tests", stay)
		list, err := c.ClientAt(t, c.ClientURL("s2")).MemberList(t.Context())
		require.NoError(t, err)
		require.Len(t, list.Members, 2)
	})
}

func TestASlowLeaderGivesWayToReleasedMembers(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Build: framework.Released})
	slow := impairedDisk(t, c, "s1")
	leadUnderLoad(t, c, "s1", slow)
	slow(slowSync)
	harness.AwaitMetrics(t, c, "s1",
		`holdfast_member_degraded{cause="disk"} 1`, "etcd_server_is_leader 0", "holdfast_raft_has_leader 1")
	requireProbesPass(t, c, c.ClientURL("s1"))
}
