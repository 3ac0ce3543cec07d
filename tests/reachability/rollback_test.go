package reachability

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/tests/framework"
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
		services := []string{"hub1", "hub2", "proxy1"}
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
