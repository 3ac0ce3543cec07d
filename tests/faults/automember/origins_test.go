package automember

import (
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// Each build admits a member of the other, and replaces it after the loss of its data.
func TestMembersJoinAcrossReleases(t *testing.T) {
	t.Parallel()
	for role, old := range map[string][]int{"leads": {0, 1}, "joins": {2}} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			all := newMembers(t, "a", "b", "c")
			for _, i := range old {
				all[i].program = framework.Released(t, "holdfast")
			}
			all[:2].found()
			all[2].start(all)
			joined := all.whole()
			all[2:].wipe().start(all)
			require.NotEqual(t, joined["c"], all.whole()["c"])
		})
	}
}

func TestClusterConvertedFromEtcd(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b")
	a := all[0]
	a.program, a.flags = framework.Program(t, "etcd"), nil
	all[:1].found()
	holdfast(t, "migrate", "data-dir", "--from", a.stop(syscall.SIGTERM).dir, "--data-dir", a.dir+".new")
	a.program, a.flags, a.dir = all[1].program, all[1].flags, a.dir+".new"
	all.start(all).whole()
	all[1:].wipe().start(all)[0].waits("--force-new-cluster") // one of two is no quorum
}

// The restore gives a the ID that the old generation has removed, and c of that generation keeps running.
func TestRestoreBesideTheOldGeneration(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		all[:1].wipe().start(all)
		all.whole()
		snapshot := filepath.Join(t.TempDir(), "saved.db")
		all[0].save(snapshot)
		for _, m := range all[:2].wipe() {
			m.restore(snapshot, all)
		}
		all[:2].start(all).ready()
		all[2].await("another generation")
		for _, m := range all {
			require.Empty(t, m.setAside())
		}
		all[2:].wipe().start(all)
		all.whole()

		a := all.wipe()[0] // restoring one member is enough
		a.restore(snapshot, all[:1])
		all.start(all).whole()
	})
}

// The latest release and the current build each install a snapshot from the other.
func TestSnapshotsBetweenReleases(t *testing.T) {
	t.Parallel()
	for old, role := range []string{"sends", "receives"} {
		t.Run(role, func(t *testing.T) {
			all := newMembers(t, "a", "b")
			a, b := all[0], all[1]
			all[old].program, a.flags, b.flags = framework.Released(t, "holdfast"), nil, nil
			a.start(all[:1], "--snapshot-count=2", "--snapshot-catchup-entries=1").await("holdfast: ready")
			for truncated := false; !truncated; {
				a.put("key", "value")
				_, metrics := framework.Get(t, a.metrics+"/metrics")
				truncated = regexp.MustCompile(`(?m)^holdfast_raft_log_begins_index \d\d`).MatchString(metrics)
				require.Contains(t, metrics, "holdfast_raft_log_begins_index")
			}
			holdfast(t, "ctl", "--endpoints", a.client, "member", "add", "b", "--learner", "--peer-urls", b.peer)
			b.start(all, "--initial-cluster-state=existing").await("snapshot installed")
		})
	}
}
