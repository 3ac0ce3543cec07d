package e2e

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/tests/framework"
)

// A member that missed changes is forced into a new cluster while all services run. The revisions
// are reused for other changes, and no watch may deliver the lost ones.
func TestServicesDoNotOutliveAForcedCluster(t *testing.T) {
	t.Parallel()
	c := framework.Split(t, framework.Options{})
	s := &system{Cluster: c, client: c.Client(t)}
	put(t, s, "k", "kept")
	require.Len(t, get(t, &system{Cluster: c, client: c.ClientAt(t, c.AdminURL("n1"))}, "k").Kvs, 1)
	c.Kill(t, "n1", syscall.SIGTERM)
	c.Wait(t, "n1")
	watch, _ := created(t, s, "k")
	lost := put(t, s, "k", "lost")
	require.Equal(t, "lost", string(collect(t, watch, 1)[0].Kv.Value), "a hub knows it")
	c.Kill(t, "n2", syscall.SIGKILL)
	c.Kill(t, "n3", syscall.SIGKILL)
	c.Restart(t, "n1", "--force-new-cluster=true")

	services := []string{"hub1", "hub2", "lease1", "lease2", "proxy1", "proxy2"}
	for _, name := range services {
		require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
	}
	c.StartAll(t, services...)
	s.client = c.Client(t)
	require.Equal(t, lost, put(t, s, "k", "new"))
	watch, _ = created(t, s, "k", clientv3.WithRev(lost))
	require.Equal(t, "new", string(collect(t, watch, 1)[0].Kv.Value))
	lease, err := s.client.Grant(bounded(t), 60)
	require.NoError(t, err)
	_, err = s.client.KeepAliveOnce(bounded(t), lease.ID)
	require.NoError(t, err)
	require.Subset(t, c.Running(), services, "those that began afterwards stay, while the view changes")
}
