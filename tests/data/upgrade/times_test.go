package upgrade

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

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

// The latest release and the current build take turns. Each reports the times that the other has recorded,
// in the database before a clean stop, or only in the log before a kill.
func TestTimesSurviveAnUpgradeAndARollback(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{Build: framework.Released})
	puts := 0
	recorded := func() (unixMs []int64) {
		for _, at := range times(t, c, puts) {
			require.False(t, at.GetUncertain())
			unixMs = append(unixMs, at.GetUnixMs())
		}
		return unixMs
	}
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		for _, next := range []func(testing.TB, string) string{framework.Program, framework.Released} {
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
}
