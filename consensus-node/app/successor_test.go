package app

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// A lease-service that ended with the leader, as in a standalone process, is removed after the removal time: the next leader does not begin
// to count when it is elected. Nor does it remove the instance any earlier than its last confirmed heartbeat allows.
func TestANewLeaderCountsFromTheLastConfirmation(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		require.Less(t, inheritance(t), liveness.Removal)
	})
}

// inheritance is how long after its election a leader removes an instance that ended with the leader before it.
func inheritance(t *testing.T) time.Duration {
	t.Helper()
	members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
	put(t, members, "a")
	awaitNames(t, members)
	var old *member3
	instance := &feedv1.Instance{Name: "lease1", Incarnation: 1, Address: "127.0.0.1:1"}
	beat := func() bool {
		response, err := consensusv1.NewConsensusClient(old.calls).LeaseHeartbeat(t.Context(), &consensusv1.LeaseHeartbeatRequest{Instance: instance})
		return err == nil && len(response.GetLeaseMembership().GetInstances()) == 1
	}
	require.Eventually(t, func() bool {
		old = leaderOf(t, members)
		return beat() && !slices.ContainsFunc(members, func(m *member3) bool { return len(instances(t, m)) != 1 })
	}, 20*time.Second, 10*time.Millisecond)
	others := slices.DeleteFunc(slices.Clone(members), func(m *member3) bool { return m == old })
	last := time.Now()
	require.True(t, beat())
	mute(old, others)
	var next *member3
	require.Eventually(t, func() bool {
		i := slices.IndexFunc(others, func(m *member3) bool { return m.node.raft.Status().Leader == m.node.memberID })
		if i >= 0 {
			next = others[i]
		}
		return i >= 0
	}, 20*time.Second, time.Millisecond)
	led := time.Now()
	require.Eventually(t, func() bool { return len(instances(t, next)) == 0 }, 20*time.Second, time.Millisecond)
	took := time.Since(led)
	require.Greater(t, time.Since(last), liveness.Removal+liveness.Margin)
	return took
}

// instances are those of the view that a member has applied.
func instances(t *testing.T, m *member3) []*feedv1.Instance {
	t.Helper()
	view, err := m.node.machine.Current()
	require.NoError(t, err)
	defer view.Release()
	return view.Leases.Cluster().GetInstances()
}
