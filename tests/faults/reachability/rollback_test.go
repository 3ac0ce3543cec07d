package reachability

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The proxy's serializable reads would wait for ever for the revision that it has acknowledged.
func TestAProxyExitsIfWritesThatItAcknowledgedAreLost(t *testing.T) {
	for name, without := range map[string][]string{"hubs": nil, "no hubs": {"hub1", "hub2"}} {
		sim.Run(t, name, func(t *testing.T) {
			c := framework.Split(t, framework.Options{Without: without})
			copies := t.TempDir()
			restartAfterCopy(t, c, c.Data, copies)
			_, err := c.ClientAt(t, c.ClientURL("proxy1")).Put(bounded(t), "k", "v")
			require.NoError(t, err)
			restartAfterCopy(t, c, copies, c.Data)
			require.Equal(t, failure.ExitInput, c.ExitCode(t, "proxy1"))
			require.Contains(t, c.Output(t), "the cluster has lost changes")
		})
	}
}

// The hub would send the lost events to the watches of a restarted proxy.
func TestAHubExitsIfRevisionsThatItHasSeenAreLost(t *testing.T) {
	sim.Run(t, "split", func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		put := func(value string) int64 {
			response, err := c.ClientAt(t, c.ClientURL("proxy1")).Put(bounded(t), "k", value)
			require.NoError(t, err)
			time.Sleep(5 * time.Second) // simulated; the hubs probe the nodes every second
			return response.Header.Revision
		}
		put("kept")
		copies := t.TempDir()
		restartAfterCopy(t, c, c.Data, copies)
		lost := put("lost")
		require.NotContains(t, c.Output(t), "the cluster has lost changes", "an ordinary restart loses nothing")

		restartAfterCopy(t, c, copies, c.Data)
		services := []string{"hub1", "hub2", "lease1", "lease2", "proxy1"}
		for _, name := range services {
			require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
		}
		c.StartAll(t, services...)
		require.Equal(t, lost, put("new"))
		response := <-c.ClientAt(t, c.ClientURL("proxy1")).Watch(bounded(t), "k", clientv3.WithRev(lost))
		require.Len(t, response.Events, 1)
		require.Equal(t, "new", string(response.Events[0].Kv.Value))
	})
}

// The lease-services would take the next grants for repeated ones. No revision is lost here.
func TestLeasesExpireAfterLeaseChangesAreLost(t *testing.T) {
	sim.Run(t, "split", func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		copies := t.TempDir()
		restartAfterCopy(t, c, c.Data, copies)
		for range 20 {
			_, err := c.Client(t).Grant(bounded(t), 600)
			require.NoError(t, err)
		}
		time.Sleep(5 * time.Second) // simulated
		restartAfterCopy(t, c, copies, c.Data)
		for _, name := range []string{"lease1", "lease2"} {
			require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
		}
		require.Contains(t, c.Output(t), "the cluster has lost changes")
		for _, name := range c.Processes() { // as a supervisor would
			if !slices.Contains(c.Running(), name) {
				c.Start(t, name)
			}
		}
		client := c.Client(t)
		lease, err := client.Grant(bounded(t), 5)
		require.NoError(t, err)
		put, err := client.Put(bounded(t), "k", "v", clientv3.WithLease(lease.ID))
		require.NoError(t, err)
		response := <-client.Watch(bounded(t), "k", clientv3.WithRev(put.Header.Revision+1))
		require.Len(t, response.Events, 1)
		require.Equal(t, clientv3.EventTypeDelete, response.Events[0].Type)
	})
}

// The proxies would send keepalives to the instances of a membership that the cluster has never had.
func TestAllServicesExitIfAChangeOfLeaseServicesIsLost(t *testing.T) {
	sim.Run(t, "split", func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		copies := t.TempDir()
		restartAfterCopy(t, c, c.Data, copies)
		for range 3 {
			c.Signal("lease2", syscall.SIGTERM)
			c.Wait(t, "lease2")
			c.Start(t, "lease2")
		}
		time.Sleep(5 * time.Second) // simulated
		restartAfterCopy(t, c, copies, c.Data)
		for _, name := range []string{"hub1", "hub2", "lease1", "lease2", "proxy1", "proxy2"} {
			require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
		}
	})
}

// restartAfterCopy kills the nodes, copies their data directories, and starts them again.
func restartAfterCopy(t *testing.T, c *framework.Cluster, from, to string) {
	t.Helper()
	nodes := []string{"n1", "n2", "n3"}
	for _, node := range nodes {
		c.Kill(t, node, syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(to, node)))
		require.NoError(t, os.CopyFS(filepath.Join(to, node), os.DirFS(filepath.Join(from, node))))
	}
	c.StartAll(t, nodes...)
}
