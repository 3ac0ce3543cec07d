package upgrade

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func setRow(t *testing.T, database, bucket, key, value string) {
	t.Helper()
	db, err := bbolt.Open(database, 0o600, nil)
	require.NoError(t, err)
	require.NoError(
		t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucket)).Put([]byte(key), []byte(value)) }),
	)
	require.NoError(t, db.Close())
}

// stopped returns a stopped member and the path of its database.
func stopped(t *testing.T) (*framework.Cluster, string) {
	t.Helper()
	c := framework.Standalone(t, framework.Options{})
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	return c, filepath.Join(c.Data, "s1", "member", "snap", "db")
}

func TestCurrentBuildRefusesWhatItDoesNotUnderstand(t *testing.T) {
	t.Parallel()
	refused := func(want, bucket, key, value string) (database string) {
		c, database := stopped(t)
		setRow(t, database, bucket, key, value)
		before, err := os.ReadFile(database)
		require.NoError(t, err)
		code, stderr := c.Exits(t, "s1")
		require.NotZero(t, code)
		require.Contains(t, stderr, want)
		after, err := os.ReadFile(database)
		require.NoError(t, err)
		require.Equal(t, before, after)
		return database
	}
	// A restore accepts this one, because etcd's snapshots have no feature level either.
	refused("authentication is enabled at feature level 1", "auth", "authEnabled", "\x01")

	newer := refused("use a newer release", "holdfast_meta", "format", "99")
	output, err := run(
		t, framework.Program(t, "holdfast"), "snapshot", "restore", newer, "--skip-hash-check", "--data-dir", t.TempDir(),
	)
	require.Error(t, err)
	require.Contains(t, output, "use a newer release")
}
