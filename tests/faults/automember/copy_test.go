package automember

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestCopiesOfAllDisksDoNotServeTheOriginal(t *testing.T) {
	withAndWithoutFlag(t, func(t *testing.T, _ bool, newCluster func(...string) members) {
		production := newCluster("a", "b", "c").found()
		before := production.whole()
		staging := newCluster("a", "b", "c").useDisks(production.stopAll().diskImages())

		for _, m := range staging { // while production is down
			m.start(staging, "--initial-cluster-token=staging").exits(1, "another --initial-cluster-token", "snapshot restore")
		}
		production[:2].start(production).ready()
		staging.start(staging) // with the same token, and c's original is down
		staging[0].exits(1, "is a copy", "snapshot restore "+staging[0].database())
		staging[1].exits(1, "is a copy")
		staging[2].exits(1, "which --initial-cluster does not list", "snapshot restore")

		source := staging[0].database()
		for _, m := range staging { // as the message advises
			m.dir += ".new"
			m.restore(source, staging, "--skip-hash-check", "--initial-cluster-token=staging")
		}
		staging.start(staging).whole()
		staging[0].put("staged", "value")
		production[2].start(production)
		require.Equal(t, before, production.whole())
		require.Equal(t, []string{"key"}, production[0].keys())
	})
}

// A cloned machine has the flags of the original, so it advertises an address that is not its own.
func TestCloneWithTheSameFlags(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c").found()
		before, c := all.whole(), all[2]
		clone := newMembers(t, "c").useDisks(all[2:].stopAll().diskImages())[0]
		clone.start(all, "--initial-advertise-peer-urls", c.peer).await("starting holdfast")
		c.start(all)
		clone.exits(1, "is a copy")
		// The check at the start waits for answers for only a fifth of the election timeout.
		clone.start(all, "--initial-advertise-peer-urls", c.peer, "--election-timeout=50000").exits(1, "is a copy")
		require.NotContains(t, clone.output(), "starting holdfast")
		require.Equal(t, before, all.whole())
	})
}

func TestCopyDoesNotReplaceAPausedMember(t *testing.T) {
	withAndWithoutFlag(t, func(t *testing.T, _ bool, newCluster func(...string) members) {
		all := newCluster("a", "b", "c").found()
		before, c := all.whole(), all[2]
		twin := newCluster("c").useDisks(all[2:].stopAll().diskImages())[0]
		c.start(all)
		all.whole()

		require.NoError(t, c.process.Signal(syscall.SIGSTOP))
		twin.start(members{all[0], all[1], twin}, "--election-timeout=500").await("may still be running")
		twin.answers("/health", http.StatusServiceUnavailable, "member update")
		require.NoError(t, c.process.Signal(syscall.SIGCONT))
		twin.exits(1, "is a copy")
		require.Equal(t, before, all.whole())
	})
}

func TestWholeClusterMoves(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		old := newMembers(t, "a", "b", "c").found()
		before := old.whole()
		moved := newMembers(t, "a", "b", "c").useDisks(old.stopAll().diskImages())
		moved[:2].start(moved)[0].await("once all voters run at their new URLs")
		moved[2].start(moved)
		require.Equal(t, before, moved.whole())
	})
}

// Its old URL neither answers nor refuses connections.
func TestMemberChangesOnlyItsScheme(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		for _, m := range all {
			m.flags = append(m.flags, "--peer-auto-tls")
		}
		before := all.found().whole()
		c := all[2].stop(syscall.SIGTERM)
		c.peer = strings.Replace(c.peer, "http:", "https:", 1)
		c.start(all)
		require.Equal(t, before, all.whole())
	})
}

func TestCopyWithoutAListDoesNotReplaceAStoppedMember(t *testing.T) {
	withAndWithoutFlag(t, func(t *testing.T, _ bool, newCluster func(...string) members) {
		all := newCluster("a", "b", "c").found()
		before := all.whole()
		twin := newCluster("c").useDisks(all[2:].stopAll().diskImages())[0]
		twin.start(nil, "--election-timeout=500").await("--initial-cluster lists none of its peers")
		all[2].start(all)
		twin.exits(1, "is a copy")
		require.Equal(t, before, all.whole())
	})
}

func TestCopyOfDataThatHasNeverRun(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		source, snapshot := newMembers(t, "source").found()[0], filepath.Join(t.TempDir(), "saved.db")
		source.save(snapshot)
		all := newMembers(t, "a", "b")
		for _, m := range all {
			m.restore(snapshot, all)
		}
		twin := newMembers(t, "b").useDisks(all[1:].diskImages())[0]
		before := all.start(all).whole()
		twin.start(members{all[0], twin}, "--election-timeout=500").await("may still be running")
		require.Equal(t, before, all.whole())
	})
}

// A member that has applied its own removal stores a list of only the other. It does so only if the entry reaches it
// in time, so the test gives it the other's database.
func TestRemovedMemberIsNoCopyOfTheLastOne(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b").found()
		a, b := all[0], all[1]
		a.removeMember(all.whole()["b"])
		require.Equal(t, 3, b.exitCode())
		data, err := os.ReadFile(a.stop(syscall.SIGTERM).database())
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(b.database(), data, 0o600))
		a.start(all).await("ready to serve")
		b.start(all)
		require.Eventually(t, func() bool {
			return strings.Contains(b.output(), "moved aside") || strings.Contains(b.output(), "is a copy")
		}, timeout, poll)
		require.NotContains(t, b.output(), "is a copy")
		all.whole()
	})
}
