package status

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/impair"
)

// slowSync stands out even on an overloaded machine.
const slowSync = 700 * time.Millisecond

// ledFromDisk returns a standalone cluster that takes writes, and whose leader name (not s2) runs the current build on the disk.
func ledFromDisk(t *testing.T, name string, options framework.Options) (c *framework.Cluster, disk *impair.Disk, id uint64) {
	t.Helper()
	dir, err := os.MkdirTemp("", "disk")
	require.NoError(t, err)
	disk, err = impair.NewDisk(filepath.Join(dir, "socket"))
	require.NoError(t, err)
	t.Cleanup(func() { disk.Close(); os.RemoveAll(dir) })
	c = framework.StandaloneCluster(t, options)
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
	c.Redefine(name, func(p *runner.Process) { p.Path, p.Args = disk.Wrap(framework.Program(t, "holdfast"), p.Args) })
	c.Start(t, name)

	client := c.ClientAt(t, c.ClientURL("s2"))
	id = makeLeader(t, c, name)
	var writing sync.WaitGroup
	writing.Go(func() {
		for clock.Pause(t.Context(), poll) == nil {
			client.Put(t.Context(), "load", "")
		}
	})
	t.Cleanup(func() { disk.Slow(0, 1); writing.Wait() })
	return c, disk, id
}

func TestADegradedMemberGivesUpItsWork(t *testing.T) {
	t.Parallel()
	c, disk, s1 := ledFromDisk(t, "s1", framework.Options{})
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
	awaitMetrics(t, ill, `holdfast_lease_owned [1-9]\d*`, "holdfast_watch_hub_watchers 1")

	disk.Slow(slowSync, 1)
	awaitMetrics(t, ill, `holdfast_member_degraded{cause="disk"} 1`, "etcd_server_is_leader 0", "holdfast_lease_owned 0", "holdfast_watch_hub_watchers 0")
	awaitLog(t, c, `a member is degraded.*"cause":"disk","commit_delay":"[\d.]+m?s","others_commit_delay":`)
	awaitVerdict(t, c.ClientURL("s2"), 0, works, `^degraded: Much slower .*: s1$`, `^s1 +follower .*\(degraded: disk\)$`)
	requireProbesPass(t, c, ill)
	require.Contains(t, moveLeader(t, c, s1), rpctypes.ErrBadLeaderTransferee)

	// Its clients need its disk for nothing.
	disk.Slow(time.Hour, 1)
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
	disk.Slow(slowSync/4, 1)
	c.Start(t, "s1")
	awaitMetrics(t, ill, `holdfast_member_degraded{cause="disk"} 1`)
}

func TestResizeHandsOverToAMemberThatIsNotDegraded(t *testing.T) {
	t.Parallel()
	c, disk, _ := ledFromDisk(t, "s3", framework.Options{Args: []string{"--auto-membership"}})
	disk.Slow(slowSync, 1)
	awaitMetrics(t, c.ClientURL("s3"), `holdfast_member_degraded{cause="disk"} 1`)
	disk.Slow(slowSync/6, 1) // a resize waits while a member that stays lags by half an election timeout
	makeLeader(t, c, "s1")
	stay := "--initial-cluster=s2=" + c.PeerURL("s2") + ",s3=" + c.PeerURL("s3")
	output, err := exec.CommandContext(t.Context(), framework.Program(t, "holdfast"), "resize", "--initial-cluster-token=holdfast-tests", stay).CombinedOutput()
	require.NoError(t, err, string(output))
	list, err := c.ClientAt(t, c.ClientURL("s2")).MemberList(t.Context())
	require.NoError(t, err)
	require.Len(t, list.Members, 2)
}

func TestASlowLeaderGivesWayToReleasedMembers(t *testing.T) {
	t.Parallel()
	for _, release := range framework.Releases() {
		t.Run(release.Commit, func(t *testing.T) {
			c, disk, _ := ledFromDisk(t, "s1", framework.Options{Build: release.Program})
			disk.Slow(slowSync, 1)
			awaitMetrics(t, c.ClientURL("s1"), `holdfast_member_degraded{cause="disk"} 1`, "etcd_server_is_leader 0", "holdfast_raft_has_leader 1")
			requireProbesPass(t, c, c.ClientURL("s1"))
		})
	}
}
