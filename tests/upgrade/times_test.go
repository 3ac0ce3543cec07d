package upgrade

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/framework"
)

// A release without times opens a database that has them, and its own revisions get none. A restore drops them.
func TestTimesAcrossARollback(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, release framework.Release) {
		c := framework.Standalone(t, framework.Options{})
		name := c.Processes()[0]
		put := func() {
			_, err := c.Client(t).Put(bounded(t), "key", "value")
			require.NoError(t, err)
		}
		times := func(c *framework.Cluster) (newestFirst []*historyv1.Time) {
			page, err := historyv1.NewHistoryClient(c.Conn(t, c.Endpoints()[0])).ListChanges(bounded(t), &historyv1.ListChangesRequest{Key: []byte("key")})
			require.NoError(t, err)
			for _, change := range page.GetChanges() {
				newestFirst = append(newestFirst, change.GetTime())
			}
			require.Len(t, newestFirst, 3)
			return newestFirst
		}
		began := time.Now().UnixMilli()
		put()
		prepareRollback(t, c, release, name)
		restartWith(t, c, name, release.Program)
		put()
		restartWith(t, c, name, framework.Program)
		put()

		got := times(c)
		require.Equal(t, []bool{false, true, false}, []bool{got[0].GetUncertain(), got[1].GetUncertain(), got[2].GetUncertain()})
		require.Zero(t, got[1].GetUnixMs())
		require.IsNonDecreasing(t, []int64{began, got[2].GetUnixMs(), got[1].GetEarliestUnixMs(), got[1].GetLatestUnixMs(), got[0].GetUnixMs()})

		restored := framework.Standalone(t, framework.Options{Before: restoreWith(framework.Program(t, "holdfast"), save(t, c))})
		for _, at := range times(restored) {
			require.True(t, at.GetUncertain())
			require.Greater(t, at.GetLatestUnixMs(), got[0].GetUnixMs(), "the start of the restored cluster bounds its revisions")
		}
	})
}
