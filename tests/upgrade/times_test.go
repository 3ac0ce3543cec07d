package upgrade

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/framework"
)

// releasesWithoutTimes returns the releases before 0.5, which do not record when a revision was written.
func releasesWithoutTimes() []framework.Release { return framework.Releases()[:4] }

func releasesWithTimes() []framework.Release { return framework.Releases()[4:] }

// times returns the times of the revisions of "key", of which there must be count.
func times(t *testing.T, c *framework.Cluster, count int) (newestFirst []*historyv1.Time) {
	t.Helper()
	history := historyv1.NewHistoryClient(c.Conn(t, c.Endpoints()[0]))
	page, err := history.ListChanges(bounded(t), &historyv1.ListChangesRequest{Key: []byte("key")})
	require.NoError(t, err)
	for _, change := range page.GetChanges() {
		newestFirst = append(newestFirst, change.GetTime())
	}
	require.Len(t, newestFirst, count)
	return newestFirst
}

// A release and the current build take turns. Each reports the times that the other has recorded,
// in the database before a clean stop, or only in the log before a kill.
func TestTimesSurviveAnUpgradeAndARollback(t *testing.T) {
	t.Parallel()
	eachOf(t, releasesWithTimes(), func(t *testing.T, release framework.Release) {
		c := framework.Standalone(t, framework.Options{Build: release.Program})
		puts := 0
		recorded := func() (unixMs []int64) {
			for _, at := range times(t, c, puts) {
				require.False(t, at.GetUncertain())
				unixMs = append(unixMs, at.GetUnixMs())
			}
			return unixMs
		}
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			for _, next := range []func(testing.TB, string) string{framework.Program, release.Program} {
				time.Sleep(time.Second) // the revisions of one second share a time
				began := time.Now().UnixMilli()
				_, err := c.Client(t).Put(bounded(t), "key", "value")
				require.NoError(t, err)
				puts++
				want := recorded()
				require.IsNonDecreasing(t, []int64{began, want[0], time.Now().UnixMilli()})

				c.Kill(t, "s1", signal)
				c.Wait(t, "s1")
				c.UseBuild(t, "s1", next)
				c.Start(t, "s1")
				require.Equal(t, want, recorded(), "after stop %d (%s)", puts, signal)
			}
		}
	})
}

// A release without times opens a database that has them, and its own revisions get none. A restore drops them.
func TestTimesAcrossARollback(t *testing.T) {
	t.Parallel()
	eachOf(t, releasesWithoutTimes(), func(t *testing.T, release framework.Release) {
		c := framework.Standalone(t, framework.Options{})
		name := c.Processes()[0]
		put := func() {
			_, err := c.Client(t).Put(bounded(t), "key", "value")
			require.NoError(t, err)
		}
		began := time.Now().UnixMilli()
		put()
		prepareRollback(t, c, release, name)
		restartWith(t, c, name, release.Program)
		put()
		restartWith(t, c, name, framework.Program)
		put()

		got := times(t, c, 3)
		require.Equal(t, []bool{false, true, false}, []bool{got[0].GetUncertain(), got[1].GetUncertain(), got[2].GetUncertain()})
		require.Zero(t, got[1].GetUnixMs())
		require.IsNonDecreasing(t, []int64{began, got[2].GetUnixMs(), got[1].GetEarliestUnixMs(), got[1].GetLatestUnixMs(), got[0].GetUnixMs()})

		restored := framework.Standalone(t, framework.Options{Before: restoreWith(framework.Program(t, "holdfast"), save(t, c))})
		for _, at := range times(t, restored, 3) {
			require.True(t, at.GetUncertain())
			require.Greater(t, at.GetLatestUnixMs(), got[0].GetUnixMs(), "the start of the restored cluster bounds its revisions")
		}
	})
}
