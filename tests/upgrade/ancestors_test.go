package upgrade

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// lastWithoutAncestors is 0.7, the last release that records no ancestors.
func lastWithoutAncestors() framework.Release { return framework.Releases()[6] }

func releasesWithAncestors() []framework.Release { return framework.Releases()[7:] }

func forceNewCluster(t *testing.T, c *framework.Cluster, build func(testing.TB, string) string) {
	t.Helper()
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	c.UseBuild(t, "s1", build)
	c.Restart(t, "s1", "--force-new-cluster=true")
}

// The release restores one member and the current build the others. Their ancestor rows differ if it records none.
func TestAncestorsLeaveTheHashesEqual(t *testing.T) {
	t.Parallel()
	eachOf(t, append(releasesWithAncestors(), lastWithoutAncestors()), ancestorsLeaveTheHashesEqual)
}

func ancestorsLeaveTheHashesEqual(t *testing.T, release framework.Release) {
	source := framework.Standalone(t, framework.Options{})
	forceNewCluster(t, source, framework.Program)
	fill(t, source.Client(t))
	snapshot := save(t, source)
	c := framework.StandaloneCluster(t, framework.Options{
		Build: release.Program,
		Before: func(tb testing.TB, name string, flags []string) {
			tb.Helper()
			restorer := framework.Program
			if name == "s1" {
				restorer = release.Program
			}
			restoreWith(restorer(tb, "holdfast"), snapshot)(tb, name, flags)
		},
	})
	restartWith(t, c, "s3", framework.Program)
	var members []pb.MaintenanceClient
	for _, endpoint := range c.Endpoints() {
		members = append(members, pb.NewMaintenanceClient(c.Conn(t, endpoint)))
	}
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		hashes := map[uint32]bool{}
		for _, member := range members {
			response, err := member.Hash(bounded(t), &pb.HashRequest{})
			require.NoError(collect, err)
			hashes[response.GetHash()] = true
		}
		require.Len(collect, hashes, 1)
	}, time.Minute, 50*time.Millisecond)
}

// startTimeline runs the current backup until it has stored a snapshot.
func startTimeline(t *testing.T, c *framework.Cluster, bucket string) {
	t.Helper()
	backup := launch.Start(t, exec.Command(framework.Program(t, "holdfast"), "backup", "run", "--to", bucket,
		"--endpoints", c.Endpoints()[0], "--flush-interval=50ms", "--takeover-timeout=300ms"), time.Minute)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		require.Contains(collect, backup.Output(), "stored a snapshot")
	}, time.Minute, 20*time.Millisecond)
	require.NoError(t, backup.Signal(os.Interrupt))
	require.Zero(t, backup.ExitCode(t))
}

// The keys must show the origin of a cluster that was forced without recording its ancestors. After a compaction,
// only the ancestor rows show it. The generation that the first release began has no number.
func TestForcedReleasedClusterContinuesItsBackup(t *testing.T) {
	t.Parallel()
	first := framework.Releases()[0]
	releases := append(releasesWithAncestors(), first, lastWithoutAncestors())
	eachOf(t, releases, func(t *testing.T, release framework.Release) {
		c, bucket := framework.Standalone(t, framework.Options{Build: release.Program}), t.TempDir()
		write := func() int64 {
			put, err := c.Client(t).Put(bounded(t), "key", "value")
			require.NoError(t, err)
			return put.Header.Revision
		}
		write()
		forcing := release.Program
		if release == first {
			forcing = framework.Program
			restartWith(t, c, "s1", forcing)
		}
		startTimeline(t, c, bucket)
		forceNewCluster(t, c, forcing)
		revision := write()
		if release != lastWithoutAncestors() {
			restartWith(t, c, "s1", framework.Program)
			_, err := c.Client(t).Compact(bounded(t), revision, clientv3.WithCompactPhysical())
			require.NoError(t, err)
		}
		startTimeline(t, c, bucket)
		listed := must(t, framework.Program(t, "holdfast"), "backup", "list", "--from", bucket)
		require.Contains(t, listed, "new-history")
	})
}
