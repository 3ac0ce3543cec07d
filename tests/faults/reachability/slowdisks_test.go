package reachability

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// An election takes two syncs in a row, which must not count against the election timeout.
func TestSlowDisksElectALeaderAtTheFirstAttempt(t *testing.T) {
	t.Parallel()
	for _, sync := range []time.Duration{1500 * time.Millisecond, 2500 * time.Millisecond} {
		sim.Run(t, sync.String(), func(t *testing.T) {
			r := startRig(t, framework.StandaloneCluster)
			survivor := r.ClientAt(t, r.ClientURL(r.follower))
			before, err := survivor.Status(bounded(t), r.ClientURL(r.follower))
			require.NoError(t, err)
			for _, name := range harness.Members(r.Cluster) {
				disk := world.Current().Machine(name)
				disk.SetSyncTime(sync)
				defer disk.SetSyncTime(world.SyncDefault)
			}
			r.Kill(t, r.leader, syscall.SIGKILL)

			status := func() *clientv3.StatusResponse {
				response, err := survivor.Status(bounded(t), r.ClientURL(r.follower))
				require.NoError(t, err)
				return response
			}
			// A simulated sync takes up to twice the time that was set.
			for end := time.Now().Add(2*time.Second + 4*sync); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				if leader := status().Leader; leader != 0 && leader != before.Leader {
					break
				}
			}
			time.Sleep(time.Second) // simulated; the new leader must not hand over
			require.NotContains(t, []uint64{0, before.Leader}, status().Leader)
			require.Equal(t, before.RaftTerm+1, status().RaftTerm)
		})
	}
}

// requirePuts fails unless a client of the process gets at least the given number of puts through in a minute.
func (r *rig) requirePuts(at string, least int) {
	r.t.Helper()
	client, puts := r.ClientAt(r.t, r.ClientURL(at)), 0
	for end := time.Now().Add(time.Minute); time.Now().Before(end) && puts < least; time.Sleep(poll) {
		ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
		if _, err := client.Put(ctx, "key", "value"); err == nil {
			puts++
		}
		cancel()
	}
	require.Equal(r.t, least, puts)
}

// If one of three members is dead, every write needs the other two, however slow one of them is.
func TestWritesGoOnBesideADeadAndASlowMember(t *testing.T) {
	t.Parallel()
	for shape, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		for _, slowLeads := range []bool{true, false} {
			sim.Run(t, fmt.Sprintf("%s, the slow one leads: %t", shape, slowLeads), func(t *testing.T) {
				r := startRig(t, start)
				slow, dead := r.follower, r.leader
				if slowLeads {
					slow, dead = dead, slow
				}
				disk := world.Current().Machine(slow)
				disk.SetSyncTime(2200 * time.Millisecond) // up to twice that
				defer disk.SetSyncTime(world.SyncDefault)
				r.Kill(t, dead, syscall.SIGKILL)
				r.requirePuts(r.writer, 5)
			})
		}
	}
}

// The leader reaches a quorum only with a member that is low on space, while three healthy voters reach each other.
func TestALeaderThatNeedsAFullMemberHandsOver(t *testing.T) {
	t.Parallel()
	sim.Run(t, "five voters", func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		client := r.ClientAt(t, r.ClientURL(r.leader))
		for _, name := range []string{"s4", "s5"} {
			added := harness.AddLearner(t, r.Cluster, client, name)
			r.Join(t, name, added.Members)
			harness.Promote(t, client, added.Member.GetID())
		}
		world.Current().Machine(r.follower).SetFreeSpace(1 << 20)
		r.cut(relay.Held, r.leader, "s4", "s5")
		time.Sleep(2 * time.Second) // simulated; the member notices its disk, and the leader its links
		began := time.Now()
		r.requirePuts(r.writer, 5)
		require.Less(t, time.Since(began), 4*time.Second)
	})
}
