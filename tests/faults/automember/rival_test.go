package automember

import (
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const otherGeneration = "belongs to another generation"

// reportsConflict waits until the member reports another generation everywhere, with the status code of /health.
func (m *member) reportsConflict(code int, texts ...string) {
	m.t.Helper()
	m.await("two generations run on the listed peers")
	m.answers("/health", code, append(texts, otherGeneration)...)
	m.answers("/metrics", http.StatusOK, "\nholdfast_history_conflict 1")
	m.answers("/livez", http.StatusOK)
	output, exit := harness.Holdfast(m.t, "status", "--endpoints", m.client)
	require.Equal(m.t, 1, exit, output)
	require.Contains(m.t, output, "Two generations")
}

func TestOneMemberRestoredBesideTheOthers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		a, snapshot := all[0], filepath.Join(t.TempDir(), "saved.db")
		all.whole()
		a.save(snapshot)
		all[:1].wipe()
		all[1].put("later", "value")
		a.restore(snapshot, all[:1])
		a.start(all).exits(1, "would start a second one")

		a.start(all[:1]).reportsConflict(http.StatusServiceUnavailable, "was restored")
		all[1].reportsConflict(http.StatusOK, "was restored")
		all[1].put("key", "the larger side stays healthy")

		all[:1].wipe().start(all)
		all.whole()
		all[1].answers("/metrics", http.StatusOK, "\nholdfast_history_conflict 0")
	})
}

// The old side has more of the listed peers, but no quorum.
func TestASideWithoutALeaderNamesTheOther(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		a, snapshot := all[0], filepath.Join(t.TempDir(), "saved.db")
		all.whole()
		a.save(snapshot)
		all.stopAll()[:1].wipe()
		a.restore(snapshot, all[:1])
		all[:1].start(all[:1]).ready()
		all[1].start(all).await("two generations run on the listed peers")
		all[1].answers("/health", http.StatusServiceUnavailable, "NO LEADER", otherGeneration, "have them join", "member add --learner")
	})
}

func TestTwoSurvivorsForcedInTurn(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const force = "--force-new-cluster"
		all := newMembers(t, "a", "b", "c").found()
		all.whole()
		a, b := all.stopAll()[0], all[1]
		a.start(all, force, "--election-timeout=500").put("a", "value")
		b.start(all, force, "--election-timeout=500").exits(1, "would start a second cluster", "recreated with --force-new-cluster")

		a.stop(syscall.SIGTERM)
		b.start(all, force, "--election-timeout=500").put("b", "value")
		a.start(all)
		a.reportsConflict(http.StatusServiceUnavailable)
		b.reportsConflict(http.StatusServiceUnavailable)
	})
}

func TestWipedFirstMemberBootsAlone(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		all[:1].found()
		all[1:].start(all)
		all.whole()
		all.stopAll()[:1].wipe().start(all[:1]).ready()
		all[1:].start(all)
		all[0].exits(1, "formed another cluster")
		require.Equal(t, []string{"key"}, all[2].keys())

		all[:1].wipe().start(all[:1]) // the others call it before it bootstraps
		all.whole()
		require.Equal(t, []string{"key"}, all[0].keys())
	})
}

func TestHostsThatRanAloneGetASharedList(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		for i := range all {
			all[i : i+1].start(all[i : i+1])
		}
		all.ready()
		for _, m := range all.stopAll().start(all) {
			m.reportsConflict(http.StatusServiceUnavailable)
		}

		// A missed answer does not show that the other generation has ended. A long silence does.
		for _, m := range all[1:] {
			require.NoError(t, m.process.Signal(syscall.SIGSTOP))
		}
		require.Never(t, func() bool {
			code, _ := framework.Get(t, all[0].metrics+"/health")
			return code == http.StatusOK
		}, 5*time.Second, poll)
		all[0].answers("/health", http.StatusOK)
	})
}

// Another cluster dials a healthy member, because an operator has added that member's address to it.
func TestOutsiderChangesNothing(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		a, outsider := newMembers(t, "a").found()[0], newMembers(t, "x").found()[0]
		outsider.addMember(a, true)
		outsider.reportsConflict(http.StatusServiceUnavailable)
		require.Never(t, func() bool {
			_, body := framework.Get(t, a.metrics+"/health")
			return strings.Contains(body, otherGeneration)
		}, 3*time.Second, poll)
		a.answers("/health", http.StatusOK)
		a.put("key", "value")
	})
}

func TestRealDataReturnsAfterABootWithoutVolumes(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		all[0].put("second", "value")
		all.whole()
		a := all[0]
		a.keys()
		volumes := all.stopAll().diskImages()
		all.wipe().start(all).ready()
		all[:1].wipe().start(all).ready() // the empty cluster now lists a's ID as removed

		all[:1].stopAll().useDisks(volumes).start(all)
		a.reportsConflict(http.StatusServiceUnavailable, "there, cluster", "started empty at 20", "is at revision 1; here,", "is at revision 3.",
			"started without its volumes")
		require.NotContains(t, a.output(), "left out of a restore")
		require.Empty(t, a.setAside())

		all[1:].stopAll().useDisks(volumes[1:]).start(all)
		all.whole()
		require.Equal(t, []string{"key", "second"}, a.keys())
		a.answers("/health", http.StatusOK)
	})
}

// A replica never campaigns, so it keeps naming its last leader.
func TestLeftoverReplicaIsNoSecondCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "r")
		a, snapshot := all[:1].found()[0], filepath.Join(t.TempDir(), "saved.db")
		all[1].start(all[:1], "--replica").await("ready to serve")
		a.save(snapshot)
		all[:1].wipe()
		a.restore(snapshot, all[:1])
		a.start(all[:1]).reportsConflict(http.StatusOK)
		all[1].reportsConflict(http.StatusServiceUnavailable, "was restored")
	})
}

func TestOneMemberRestoredWithTheUsualFlags(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		a, snapshot := all[0], filepath.Join(t.TempDir(), "saved.db")
		all.whole()
		a.save(snapshot)
		all[:1].wipe()
		all[1].put("later", "value")
		a.restore(snapshot, all)
		a.start(all).exits(1, "would start a second one")

		all[1:].stopAll()
		a.start(all).await("starting holdfast")
		all[1:].start(all)
		a.reportsConflict(http.StatusServiceUnavailable, "was restored")
		all[1].reportsConflict(http.StatusOK, "was restored")
	})
}

func TestMemberThatAForceRemovedKeepsItsLaterWrites(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		all.whole()
		all[:1].stopAll()
		all[1].put("later", "value")
		all[1].keys()
		all.stopAll()[0].start(all, "--force-new-cluster", "--election-timeout=500").await("ready to serve")
		b := all[1].start(all, auto+"=false")
		b.exits(3, "was removed", "is at revision 1000000002; here,", "is at revision 3", "keep")
		require.NotContains(t, b.output(), "remove its data directory")
	})
}
