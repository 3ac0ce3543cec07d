package upgrade

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/framework"
)

// The release keeps the stored checksum as it is while it changes the database.
func TestAReleasesWritesAreNoDamage(t *testing.T) {
	t.Parallel()
	release := framework.Releases()[2]
	c := framework.Standalone(t, framework.Options{})
	put := func(value string) int64 {
		response, err := c.Client(t).Put(bounded(t), "key", value)
		require.NoError(t, err)
		return response.Header.Revision
	}
	compact := func() {
		_, err := c.Client(t).Compact(bounded(t), put("compacted"), clientv3.WithCompactPhysical())
		require.NoError(t, err)
	}
	defragment := func() {
		_, err := c.Client(t).Defragment(bounded(t), c.ClientURL("s1"))
		require.NoError(t, err)
	}
	for _, write := range []func(){func() { put("appended") }, compact, defragment, func() { compact(); defragment() }} {
		put("checksummed")
		restartWith(t, c, "s1", release.Program)
		write()
		must(t, framework.Program(t, "holdfast"), "snapshot", "status", save(t, c))
		restartWith(t, c, "s1", framework.Program)
		save(t, c) // verifies
	}

	// A value that has a checksum stays protected while the release appends to the database.
	put("balance=1000")
	restartWith(t, c, "s1", release.Program)
	put("appended")
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	database := filepath.Join(c.Data, "s1", "member", "snap", "db")
	data, err := os.ReadFile(database)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(database, bytes.ReplaceAll(data, []byte("balance=1000"), []byte("balance=9000")), 0o600))
	c.UseBuild(t, "s1", framework.Program)
	code, output := c.Exits(t, "s1")
	require.Equal(t, 2, code, output)
	require.Contains(t, output, "changed on disk")
}
