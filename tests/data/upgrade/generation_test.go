package upgrade

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// The released services exit when the generation rises. Neither the start of a new cluster nor a rollback of
// its nodes may look like that, and a new history must.
func TestReleasedServicesFollowTheGeneration(t *testing.T) {
	t.Parallel()
	c := framework.Split(t, framework.Options{
		Without: []string{"hub2", "lease2"},
		Build: func(tb testing.TB, name string) string {
			tb.Helper()
			if name == "consensus-node" {
				return framework.Program(tb, name)
			}
			return framework.Released(tb, name)
		},
	})
	nodes, services := []string{"n1", "n2", "n3"}, []string{"hub1", "lease1", "proxy1", "proxy2"}
	restartWith(t, c, "proxy2", framework.Program)
	for _, build := range []func(testing.TB, string) string{framework.Released, framework.Program} {
		for _, name := range nodes {
			restartWith(t, c, name, build)
		}
		for _, endpoint := range c.Endpoints() {
			_, err := c.ClientAt(t, endpoint).Put(bounded(t), "key", "value")
			require.NoError(t, err)
		}
		require.Subset(t, c.Running(), services)
	}

	for _, name := range nodes {
		c.Kill(t, name, syscall.SIGKILL)
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, name)))
	}
	c.StartAll(t, nodes...)
	for _, name := range services {
		require.Equal(t, failure.ExitInput, c.ExitCode(t, name), name)
	}
}
