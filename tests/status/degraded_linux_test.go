package status

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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

// ledFromDisk returns a standalone cluster that takes writes, and whose leader s1 runs the current build on the disk.
func ledFromDisk(t *testing.T, options framework.Options) (c *framework.Cluster, disk *impair.Disk, s1 uint64) {
	t.Helper()
	dir, err := os.MkdirTemp("", "disk")
	require.NoError(t, err)
	disk, err = impair.NewDisk(filepath.Join(dir, "socket"))
	require.NoError(t, err)
	t.Cleanup(func() { disk.Close(); os.RemoveAll(dir) })
	c = framework.StandaloneCluster(t, options)
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	c.Redefine("s1", func(p *runner.Process) { p.Path, p.Args = disk.Wrap(framework.Program(t, "holdfast"), p.Args) })
	c.Start(t, "s1")

	client := c.ClientAt(t, c.ClientURL("s2"))
	status, err := client.Status(t.Context(), c.ClientURL("s1"))
	require.NoError(t, err)
	s1 = status.Header.MemberId
	require.EventuallyWithT(t, func(ct *assert.CollectT) { require.Contains(ct, moveLeader(t, c, s1), nil) }, timeout, poll)
	var writing sync.WaitGroup
	writing.Go(func() {
		for clock.Pause(t.Context(), poll) == nil {
			client.Put(t.Context(), "load", "")
		}
	})
	t.Cleanup(func() { disk.Slow(0, 1); writing.Wait() })
	return c, disk, s1
}

// moveLeader asks each member to hand over to the target, and returns their errors.
func moveLeader(t *testing.T, c *framework.Cluster, target uint64) (errs []error) {
	t.Helper()
	for _, endpoint := range c.Endpoints() {
		_, err := c.ClientAt(t, endpoint).MoveLeader(t.Context(), target)
		errs = append(errs, err)
	}
	return errs
}

func awaitMetrics(t *testing.T, url string, lines ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		_, body := framework.Get(t, url+"/metrics")
		for _, line := range lines {
			require.Regexp(ct, "(?m)^"+line+"$", body)
		}
	}, timeout, poll)
}

func TestADegradedMemberGivesUpItsWork(t *testing.T) {
	t.Parallel()
	c, disk, s1 := ledFromDisk(t, framework.Options{})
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

func TestASlowLeaderGivesWayToReleasedMembers(t *testing.T) {
	t.Parallel()
	for _, release := range framework.Releases() {
		t.Run(release.Commit, func(t *testing.T) {
			c, disk, _ := ledFromDisk(t, framework.Options{Build: release.Program})
			disk.Slow(slowSync, 1)
			awaitMetrics(t, c.ClientURL("s1"), `holdfast_member_degraded{cause="disk"} 1`, "etcd_server_is_leader 0", "holdfast_raft_has_leader 1")
			requireProbesPass(t, c, c.ClientURL("s1"))
		})
	}
}
