package upgrade

import (
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// eachStop runs the test for a clean stop, which leaves all changes in the database, and for a kill, which
// may leave them only in the log.
func eachStop(t *testing.T, test func(*testing.T, syscall.Signal)) {
	t.Helper()
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) { test(t, signal) })
	}
}

func upgradeAfter(t *testing.T, c *framework.Cluster, signal syscall.Signal) {
	t.Helper()
	c.Kill(t, "s1", signal)
	c.Wait(t, "s1")
	c.UseBuild(t, "s1", framework.Program)
	c.Start(t, "s1")
}

// awaitCopy writes a key to the primary, and waits until the standby has it.
func awaitCopy(t *testing.T, primary, standby *framework.Cluster, key string) {
	t.Helper()
	put, err := primary.Client(t).Put(bounded(t), key, "value")
	require.NoError(t, err)
	client := standby.Client(t)
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		got, err := client.Get(bounded(t), key)
		require.NoError(ct, err)
		require.Len(ct, got.Kvs, 1)
		require.Equal(ct, put.Header.Revision, got.Kvs[0].ModRevision)
	}, time.Minute, poll)
}

// standbyCommand returns the arguments of a subcommand of `holdfast standby`.
func standbyCommand(primary, standby *framework.Cluster, args ...string) []string {
	sites := []string{"--from", primary.Endpoints()[0], "--to", standby.Endpoints()[0]}
	return slices.Concat([]string{"standby"}, args, sites)
}

// continueAndPromote checks that the current build keeps a standby read-only, resumes the copy and promotes it.
func continueAndPromote(t *testing.T, primary, standby *framework.Cluster) {
	t.Helper()
	client, current := standby.Client(t), framework.Program(t, "holdfast")
	_, err := client.Put(bounded(t), "own", "value")
	require.ErrorContains(t, err, "standby")

	launch.Start(t, exec.Command(current, standbyCommand(primary, standby, "run")...), time.Minute)
	awaitCopy(t, primary, standby, "third")
	must(t, current, standbyCommand(primary, standby, "promote", "--yes")...)
	_, err = client.Put(bounded(t), "own", "value")
	require.NoError(t, err)
}

func TestReleasedStandbyContinuesAndIsPromoted(t *testing.T) {
	t.Parallel()
	eachStop(t, func(t *testing.T, signal syscall.Signal) {
		primary := framework.Standalone(t, framework.Options{Build: framework.Released})
		standby := framework.Standalone(t, framework.Options{Build: framework.Released})
		command := exec.Command(framework.Released(t, "holdfast"), standbyCommand(primary, standby, "run")...)
		old := launch.Start(t, command, time.Minute)
		awaitCopy(t, primary, standby, "first")
		awaitCopy(t, primary, standby, "second")
		harness.AwaitMetrics(t, standby, "s1", "holdfast_feature_level 5")
		old.Kill()

		upgradeAfter(t, standby, signal)
		kept, err := standby.Client(t).Get(bounded(t), "second", clientv3.WithSerializable())
		require.NoError(t, err)
		require.Len(t, kept.Kvs, 1)
		continueAndPromote(t, primary, standby)
	})
}

// requireUndone checks that the member knows the last change of "key" as the undo of a revision.
func requireUndone(t *testing.T, c *framework.Cluster, revision int64) {
	t.Helper()
	output, err := run(t, framework.Program(t, "holdfast"), "undo", "last", "--yes", "--endpoints", c.Endpoints()[0])
	require.Error(t, err, "the undo was taken back: %s", output)
	history := historyv1.NewHistoryClient(c.Conn(t, c.Endpoints()[0]))
	page, err := history.ListChanges(bounded(t), &historyv1.ListChangesRequest{Key: []byte("key"), GroupUndos: true})
	require.NoError(t, err)
	require.Len(t, page.GetChanges(), 2)
	require.Equal(t, revision, page.GetChanges()[0].GetUndo().GetReverts())
}

func TestReleasedUndoIsStillKnown(t *testing.T) {
	t.Parallel()
	eachStop(t, func(t *testing.T, signal syscall.Signal) {
		c := framework.Standalone(t, framework.Options{Build: framework.Released})
		mistake, err := c.Client(t).Put(bounded(t), "key", "value")
		require.NoError(t, err)
		must(t, framework.Released(t, "holdfast"), "undo", "last", "--yes", "--endpoints", c.Endpoints()[0])
		upgradeAfter(t, c, signal)
		requireUndone(t, c, mistake.Header.Revision)
	})
}
