package upgrade

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func forceNewCluster(t *testing.T, c *framework.Cluster, build func(testing.TB, string) string) {
	t.Helper()
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	c.UseBuild(t, "s1", build)
	c.Restart(t, "s1", "--force-new-cluster=true")
}

// The release restores one member and the current build the others.
func TestAncestorsLeaveTheHashesEqual(t *testing.T) {
	t.Parallel()
	source := framework.Standalone(t, framework.Options{})
	forceNewCluster(t, source, framework.Program)
	fill(t, source.Client(t))
	snapshot := save(t, source)
	c := framework.StandaloneCluster(t, framework.Options{
		Build: framework.Released,
		Before: func(tb testing.TB, name string, flags []string) {
			tb.Helper()
			restorer := framework.Program
			if name == "s1" {
				restorer = framework.Released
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
