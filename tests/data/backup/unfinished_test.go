package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A backup that is killed while it uploads the first snapshot of a timeline leaves only that timeline's segments.
func TestTimelineWithoutASnapshotIsReported(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m, bucket := startMember(t, false), t.TempDir()
		backup := startBackup(t, m.Cluster, bucket)
		backup.catchUp(t)
		revision := put(t, m.client, "db", "old")
		old := liveState(t, m.client)
		backup.stop(t)
		m.replace(t, restore(t, bucket, atRevision(1)))
		put(t, m.client, "db", "new")
		startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
		snapshots := ok(filepath.Glob(filepath.Join(bucket, "snapshots", "*-t2-*")))(t)
		require.Len(t, snapshots, 1)
		require.NoError(t, os.Remove(snapshots[0]))

		const problem = "timeline 2 (new-history) reaches revision 2 but cannot be restored"
		require.Contains(t, refusedRestore(t, bucket), problem)
		require.Contains(t, refusedRestore(t, bucket, atRevision(revision)), problem)
		require.Contains(t, fails(t, "verify", "--from", bucket), problem)
		require.Contains(t, fails(t, "list", "--from", bucket), problem)
		require.Equal(t, old, fileState(t, restore(t, bucket, "--timeline=1")))

		startBackup(t, m.Cluster, bucket, quickTakeover).stop(t)
		succeeds(t, "verify", "--from", bucket)
	})
}
