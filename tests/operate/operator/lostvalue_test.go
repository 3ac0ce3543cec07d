package operator

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestADamagedCompressedValueCostsOnlyItsKey(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{Args: []string{"--compress-values"}})
	require.Eventually(t, func() bool { return strings.Contains(c.Output(t), "values are compressed") }, timeout, poll)
	url, database := c.ClientURL("s1"), filepath.Join(c.Data, "s1", "member", "snap", "db")
	etcdctl(t, url, "put", "other", strings.Repeat("intact ", 100))
	etcdctl(t, url, "put", "account", rightValue+padding())
	stop := func() {
		c.Kill(t, "s1", syscall.SIGTERM)
		c.Wait(t, "s1")
	}
	stop()
	changeBalance(t, database)
	require.NoError(t, os.WriteFile(database+".accept", nil, 0o600))

	output, code := holdfast(t, nil, "snapshot", "restore", database, "--skip-hash-check", "--data-dir", filepath.Join(t.TempDir(), "new"))
	require.Zero(t, code, output)
	require.Regexp(t, `lost.*account`, output)

	for range 2 { // the second start has no file that accepts the damage
		c.Start(t, "s1")
		client := c.Client(t)
		output, _ = holdfast(t, nil, "status", "--endpoints", url)
		require.Contains(t, output, "cannot be read")
		require.NotContains(t, output, "account", "any user may ask for the status")
		_, err := client.Get(bounded(t), "account")
		require.ErrorContains(t, err, `"account"`)
		_, err = client.Defragment(bounded(t), url)
		require.ErrorContains(t, err, `"account"`)
		_, stderr, err := c.Etcdctl(t, "snapshot", "save", filepath.Join(t.TempDir(), "db"))
		require.Error(t, err)
		require.Contains(t, stderr, "account")
		_, err = client.Get(bounded(t), "other")
		require.NoError(t, err)
		stop()
	}
	require.Regexp(t, `cannot be read.*account`, c.Output(t))
	output, code = holdfast(t, nil, "snapshot", "status", database)
	require.NotZero(t, code, output)
	require.Contains(t, output, `"account"`)

	c.Start(t, "s1")
	client := c.Client(t)
	_, err := client.Put(bounded(t), "account", rightValue+padding())
	require.NoError(t, err)
	deleted, err := client.Delete(bounded(t), "account")
	require.NoError(t, err)
	_, err = client.Compact(bounded(t), deleted.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	status, err := client.Status(bounded(t), url)
	require.NoError(t, err)
	require.Empty(t, status.Errors)
	saved := filepath.Join(t.TempDir(), "db")
	etcdctl(t, url, "snapshot", "save", saved)
	output, code = holdfast(t, nil, "snapshot", "restore", saved, "--data-dir", filepath.Join(t.TempDir(), "new"))
	require.Zero(t, code, output)
}
