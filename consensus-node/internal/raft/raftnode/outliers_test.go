package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// withSlowLeader runs the test on a cluster that takes writes and drops the messages that lost selects, 2.5 s after
// its leader's syncs became slow.
func withSlowLeader(t *testing.T, tune func(*Config), lost func(m *raftpb.Message) bool, test func(t *testing.T, c *cluster, old *member)) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		c := newCluster(t, testutil.Seed(t), 3, tune)
		c.net.set(func() { c.net.filter = func(m *raftpb.Message) bool { return lost == nil || !lost(m) } })
		c.mustPut("a")
		defer c.write(8)()
		time.Sleep(4 * time.Second)
		old := c.leader()
		old.log.slow(60 * time.Millisecond)
		time.Sleep(2500 * time.Millisecond)
		test(t, c, old)
	})
}

func TestADegradedMemberLeadsOnlyAfterItHasRecovered(t *testing.T) {
	withSlowLeader(t, nil, nil, func(t *testing.T, c *cluster, old *member) {
		for _, m := range c.members {
			require.Equal(t, map[uint64]string{old.id: "disk"}, m.node.Degraded())
		}
		old.log.slow(0)
		for range 5 {
			require.ErrorIs(t, c.leader().node.TransferLeader(t.Context(), old.id), ErrFaultyTransferee)
			require.NoError(t, c.leader().node.HandOver(t.Context()))
			time.Sleep(2 * time.Second)
		}
		time.Sleep(10 * time.Second)
		require.NoError(t, c.leader().node.TransferLeader(t.Context(), old.id))
		time.Sleep(10 * time.Second)
		require.Equal(t, old.id, c.leader().id)
	})
}

func TestFollowersReplaceADegradedLeaderThatCannotHandOver(t *testing.T) {
	lost := func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgTimeoutNow }
	withSlowLeader(t, nil, lost, func(t *testing.T, c *cluster, old *member) { require.NotEqual(t, old.id, c.leader().id) })
}

func TestASlowLeaderStaysWithoutAvoidDegraded(t *testing.T) {
	withSlowLeader(t, func(c *Config) { c.AvoidDegraded = false }, nil, func(t *testing.T, c *cluster, old *member) {
		require.Equal(t, old.id, c.leader().id)
		require.Empty(t, old.node.Degraded())
	})
}

// A slowness that follows the leader stops moving it when every member has had its turn. A hung disk still does.
func TestLeadershipDoesNotGoRoundInCircles(t *testing.T) {
	withSlowLeader(t, nil, nil, func(t *testing.T, c *cluster, last *member) {
		term := c.leader().node.Status().Term
		for range 80 {
			last.log.slow(0)
			last = c.leader()
			last.log.slow(60 * time.Millisecond)
			time.Sleep(testTick)
		}
		require.Equal(t, term+1, last.node.Status().Term)
		last.log.slow(4 * time.Second)
		time.Sleep(3 * time.Second)
		require.NotEqual(t, last.id, c.leader().id)
	})
}
