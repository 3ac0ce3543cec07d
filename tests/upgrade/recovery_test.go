package upgrade

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// eachStopSinceLevel5 runs the test for each release that stores standbys and undos. A clean stop leaves them
// in the database, and a kill may leave them only in the log.
func eachStopSinceLevel5(t *testing.T, test func(*testing.T, framework.Release, syscall.Signal)) {
	t.Helper()
	eachOf(t, framework.Releases()[5:], func(t *testing.T, release framework.Release) {
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			t.Run(signal.String(), func(t *testing.T) { test(t, release, signal) })
		}
	})
}

func upgradeAfter(t *testing.T, c *framework.Cluster, signal syscall.Signal) {
	t.Helper()
	c.Kill(t, "s1", signal)
	c.Wait(t, "s1")
	c.UseBuild(t, "s1", framework.Program)
	c.Start(t, "s1")
}

func TestReleasedStandbyContinuesAndIsPromoted(t *testing.T) {
	t.Parallel()
	eachStopSinceLevel5(t, func(t *testing.T, release framework.Release, signal syscall.Signal) {
		primary := framework.Standalone(t, framework.Options{Build: release.Program})
		standby := framework.Standalone(t, framework.Options{Build: release.Program})
		from := "--from=" + primary.Endpoints()[0]
		to := "--to=" + standby.Endpoints()[0]
		client := standby.Client(t)
		copies := func(key string) {
			put, err := primary.Client(t).Put(bounded(t), key, "value")
			require.NoError(t, err)
			require.EventuallyWithT(t, func(ct *assert.CollectT) {
				got, err := client.Get(bounded(t), key)
				require.NoError(ct, err)
				require.Len(ct, got.Kvs, 1)
				require.Equal(ct, put.Header.Revision, got.Kvs[0].ModRevision)
			}, time.Minute, 20*time.Millisecond)
		}
		old := launch.Start(t, exec.Command(release.Program(t, "holdfast"), "standby", "run", from, to), time.Minute)
		copies("first")
		copies("second")
		harness.AwaitMetrics(t, standby, "s1", "holdfast_feature_level 5")
		old.Kill()

		upgradeAfter(t, standby, signal)
		kept, err := client.Get(bounded(t), "second")
		require.NoError(t, err)
		require.Len(t, kept.Kvs, 1)
		_, err = client.Put(bounded(t), "own", "value")
		require.ErrorContains(t, err, "standby")

		current := framework.Program(t, "holdfast")
		launch.Start(t, exec.Command(current, "standby", "run", from, to), time.Minute)
		copies("third")
		output, err := run(t, current, "standby", "promote", "--yes", from, to)
		require.NoError(t, err, output)
		_, err = client.Put(bounded(t), "own", "value")
		require.NoError(t, err)
	})
}

func TestReleasedUndoIsStillKnown(t *testing.T) {
	t.Parallel()
	eachStopSinceLevel5(t, func(t *testing.T, release framework.Release, signal syscall.Signal) {
		c := framework.Standalone(t, framework.Options{Build: release.Program})
		mistake, err := c.Client(t).Put(bounded(t), "key", "value")
		require.NoError(t, err)
		undo := []string{"undo", "last", "--yes", "--endpoints", c.Endpoints()[0]}
		output, err := run(t, release.Program(t, "holdfast"), undo...)
		require.NoError(t, err, output)

		upgradeAfter(t, c, signal)
		output, err = run(t, framework.Program(t, "holdfast"), undo...)
		require.Error(t, err, "the undo was taken back: %s", output)
		history := historyv1.NewHistoryClient(c.Conn(t, c.Endpoints()[0]))
		page, err := history.ListChanges(bounded(t), &historyv1.ListChangesRequest{Key: []byte("key"), GroupUndos: true})
		require.NoError(t, err)
		require.Len(t, page.GetChanges(), 2)
		require.Equal(t, mistake.Header.Revision, page.GetChanges()[0].GetUndo().GetReverts())
	})
}
