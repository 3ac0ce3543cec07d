package migrate

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// handOverBucket promotes a standby while both sites run a backup into one bucket.
func handOverBucket(t *testing.T, m *migration, force bool) {
	t.Helper()
	const takeover = time.Second
	bucket := t.TempDir()
	backUp := func(site *side) *process {
		return startProgram(t, "holdfast", "backup", "run", "--endpoints", site.Endpoints()[0], "--to", bucket,
			"--flush-interval=50ms", "--snapshot-interval=500ms", fmt.Sprint("--takeover-timeout=", takeover))
	}
	m.source.put(t, "key", "old", 0)
	old := backUp(m.source)
	old.Await(t, "stored a snapshot")
	m.runStandby(t)
	if force {
		startProgram(t, "holdfast", "standby", "promote", "--force", "--yes", m.flags[1]).succeeds(t)
	} else {
		m.standby(t, "promote", "--yes").succeeds(t)
	}
	revision := m.target.put(t, "key", "new", 0)
	m.target.compact(t, revision) // no value is left that both sites have had
	promoted := backUp(m.target)
	promoted.Await(t, "stored a snapshot")
	old.Await(t, "standing by")

	promoted.stop(t)
	time.Sleep(3 * takeover) // the time in which the old backup must not take over
	require.NotContains(t, old.Output(), "taking over")
	restore := startProgram(t, "holdfast", "backup", "restore", "--from", bucket, "--timeline=2",
		"--output", filepath.Join(t.TempDir(), "db"))
	require.Contains(t, restore.succeeds(t), fmt.Sprint("Restored revision ", revision, " "))
}

func TestTheBackupOfAFencedPrimaryGivesWay(t *testing.T) {
	t.Parallel()
	for _, force := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("force=", force), func(t *testing.T) {
			handOverBucket(t, between(member(t), member(t)), force)
		})
	}
	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		m := between(startEtcd(t, framework.Options{}), member(t))
		m.source.put(t, "shared", "", 0) // etcd has no generation by which to recognize its standby
		handOverBucket(t, m, false)
	})
}
