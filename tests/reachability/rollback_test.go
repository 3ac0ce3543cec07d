package reachability

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// The proxy's serializable reads would wait for ever for the revision that it has acknowledged.
func TestAProxyExitsIfWritesThatItAcknowledgedAreLost(t *testing.T) {
	for name, without := range map[string][]string{"hubs": nil, "no hubs": {"hub1", "hub2"}} {
		sim.Run(t, name, func(t *testing.T) {
			c := framework.Split(t, framework.Options{Without: without})
			nodes := []string{"n1", "n2", "n3"}
			restartAfterCopy := func(from, to string) {
				for _, node := range nodes {
					c.Kill(t, node, syscall.SIGKILL)
					require.NoError(t, os.RemoveAll(filepath.Join(to, node)))
					require.NoError(t, os.CopyFS(filepath.Join(to, node), os.DirFS(filepath.Join(from, node))))
				}
				c.StartAll(t, nodes...)
			}
			copies := t.TempDir()
			restartAfterCopy(c.Data, copies)
			_, err := c.ClientAt(t, c.ClientURL("proxy1")).Put(bounded(t), "k", "v")
			require.NoError(t, err)
			restartAfterCopy(copies, c.Data)
			require.Equal(t, failure.ExitInput, c.ExitCode(t, "proxy1"))
			require.Contains(t, c.Output(t), "the cluster has lost changes")
		})
	}
}
