package automember

import (
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const contacted = "another member has contacted this process"

// wipedBesideAReplica wipes all voters of a cluster, and starts them again while its replica runs.
func wipedBesideAReplica(t *testing.T, names ...string) (voters members, replica *member) {
	t.Helper()
	voters, replica = newMembers(t, names...).found(), newMembers(t, "r")[0]
	replica.start(voters, "--replica").await("ready to serve client requests")
	for _, m := range voters.wipe().start(voters) {
		m.await(contacted)
	}
	return voters, replica
}

// The steps are those of docs/recovery.md.
func TestRecoveryFromAReplica(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		voters, r := wipedBesideAReplica(t, "a", "b", "c")
		voters[0].waits("--force-new-cluster")
		r.stop(syscall.SIGTERM)
		for _, m := range voters {
			m.stop(syscall.SIGKILL)
		}
		for _, m := range voters.start(voters) {
			m.waits("has contacted this process, and does not answer")
		}
		r.start(voters, "--replica", "--force-new-cluster")
		ids := append(members{r}, voters...).whole()

		voters[0].removeMember(ids["r"])
		require.Equal(t, 3, r.exitCode())
		r.start(voters, "--replica").await("ready to serve client requests")
		require.Len(t, r.setAside(), 1)
	})
}

func TestRecoveryFromAReplicaThatIsDown(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		voters, r := newMembers(t, "a", "b").found(), newMembers(t, "r")[0]
		r.start(voters, "--replica").await("ready to serve client requests")
		r.stop(syscall.SIGKILL)
		all := append(members{r}, voters...)
		for _, m := range voters.wipe().start(all) {
			m.waits("r does not answer and may have data")
		}
		r.start(voters, "--replica", "--force-new-cluster", "--election-timeout=500")
		all.whole()
	})
}

func TestStartingEmptyBesideALostReplica(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		voters, r := wipedBesideAReplica(t, "a")
		a := voters[0]
		r.stop(syscall.SIGKILL)
		ticket := filepath.Join(a.dir, "member", "ticket")
		a.waits("stop this process and delete ")
		_, health := framework.Get(t, a.metrics+"/health")
		named, err := filepath.EvalSymlinks(regexp.MustCompile(`delete (/[^"]+)`).FindStringSubmatch(health)[1]) // a simulated process has a link
		require.NoError(t, err)
		want, err := filepath.EvalSymlinks(ticket)
		require.NoError(t, err)
		require.Equal(t, want, named)
		a.stop(syscall.SIGTERM)
		require.NoError(t, os.Remove(ticket))
		voters.found().whole()
	})
}

func TestWipingEveryMemberInTurnEndsInANewCluster(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		voters, r := wipedBesideAReplica(t, "a", "b")
		members{r}.wipe()
		r.start(voters, "--replica")
		voters.ready()
		r.await("ready to serve client requests")
	})
}

func TestAMemberThatListsOnlyItselfJoinsItsCallers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "c")
		all[:1].found()
		all[1:].start(all)
		before := all.whole()
		a := all[:1].wipe()[0]
		a.start(all[:1], "--initial-cluster-token=other").waits("another --initial-cluster-token")
		a.stop(syscall.SIGTERM).start(all[:1])
		require.NotEqual(t, before["a"], all.whole()["a"])
	})
}
