package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
)

func TestReleasesWithTLSOpenADirectoryWithThePlaceholderWAL(t *testing.T) {
	t.Parallel()
	eachOf(t, framework.Releases()[1:], func(t *testing.T, release framework.Release) {
		c := framework.Standalone(t, framework.Options{TLS: true})
		_, err := c.Client(t).Put(bounded(t), "key", "value")
		require.NoError(t, err)
		require.DirExists(t, filepath.Join(c.Data, "s1", "member", "wal"))
		restartWith(t, c, "s1", release.Program)
		got, err := c.Client(t).Get(bounded(t), "key")
		require.NoError(t, err)
		require.Len(t, got.Kvs, 1)
	})
}

// prepareRollback takes the manual's step for members that the current build created.
func prepareRollback(t *testing.T, c *framework.Cluster, to framework.Release, members ...string) {
	t.Helper()
	if to != framework.Releases()[0] {
		return
	}
	for _, name := range members {
		require.NoError(t, os.RemoveAll(filepath.Join(c.Data, name, "member", "wal")))
	}
}
