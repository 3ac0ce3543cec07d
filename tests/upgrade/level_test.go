package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/framework"
)

func setRow(t *testing.T, database, bucket, key, value string) {
	t.Helper()
	db, err := bbolt.Open(database, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucket)).Put([]byte(key), []byte(value)) }))
	require.NoError(t, db.Close())
}

// stopped returns a stopped member and the path of its database.
func stopped(t *testing.T, released bool) (*framework.Cluster, string) {
	t.Helper()
	c := framework.Standalone(t, framework.Options{Released: released})
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	return c, filepath.Join(c.Data, "s1", "member", "snap", "db")
}

func TestCurrentBuildRefusesWhatItDoesNotUnderstand(t *testing.T) {
	t.Parallel()
	refused := func(want, bucket, key, value string) (database string) {
		c, database := stopped(t, false)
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
	output, err := run(t, framework.Program(t, "holdfast"), "snapshot", "restore", newer, "--skip-hash-check", "--data-dir", t.TempDir())
	require.Error(t, err)
	require.Contains(t, output, "use a newer release")
}

// The store writes authEnabled only together with a higher feature level. The released build does not
// know the former, so it must stop at the latter.
func TestReleasedBuildCannotServeAnAuthEnabledDatabase(t *testing.T) {
	t.Parallel()
	c, database := stopped(t, true)
	setRow(t, database, "holdfast_meta", "format", "2")
	setRow(t, database, "auth", "authEnabled", "\x01")
	code, stderr := c.Exits(t, "s1")
	require.NotZero(t, code)
	require.Contains(t, stderr, "format")

	output, err := run(t, framework.Released(t, "holdfast"), "snapshot", "restore", database, "--skip-hash-check", "--data-dir", t.TempDir())
	require.Error(t, err)
	require.Contains(t, output, "authentication enabled")
}

// A member of the released build reports no level, and one that is down may come back with any.
func TestMixedClusterStaysAtTheBaseLevel(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Released: true})
	c.Kill(t, "s1", syscall.SIGKILL)
	c.UseBuild(t, "s1", framework.Program)
	c.Start(t, "s1")
	_, metrics := framework.Get(t, c.ClientURL("s1")+"/metrics")
	require.Contains(t, metrics, "\nholdfast_feature_level 1\n")
	require.Contains(t, metrics, "\nholdfast_feature_level_usable 1\n")
}

// The released build rejects a second learner when it applies the change, so a leader must not add one.
func TestMixedClusterKeepsOneLearner(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Released: true})
	upgrade := func(name string) {
		c.Kill(t, name, syscall.SIGTERM)
		c.Wait(t, name)
		c.UseBuild(t, name, framework.Program)
		c.Restart(t, name, "--max-learners", "2", "--strict-reconfig-check=false")
	}
	upgrade("s1")
	upgrade("s2")
	client := c.ClientAt(t, c.ClientURL("s1"))
	require.Eventually(t, func() bool {
		own, err := client.Status(t.Context(), c.ClientURL("s1"))
		if err != nil || own.Leader == own.Header.MemberId {
			return err == nil
		}
		for _, name := range []string{"s2", "s3"} {
			_, _ = c.ClientAt(t, c.ClientURL(name)).MoveLeader(t.Context(), own.Header.MemberId) // only the leader accepts
		}
		return false
	}, 30*time.Second, 50*time.Millisecond)

	_, err := client.MemberAddAsLearner(t.Context(), []string{c.Reserve(t, "s4")})
	require.NoError(t, err)
	second := []string{c.Reserve(t, "s5")}
	_, err = client.MemberAddAsLearner(t.Context(), second)
	require.ErrorIs(t, err, rpctypes.ErrTooManyLearners)

	upgrade("s3")
	require.Eventually(t, func() bool {
		_, err := client.MemberAddAsLearner(t.Context(), second)
		return err == nil || errors.Is(err, rpctypes.ErrPeerURLExist)
	}, 30*time.Second, 50*time.Millisecond)
}
