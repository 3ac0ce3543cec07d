package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// withFarVoter returns a cluster whose leader is the member with the highest ID, and in which member 1, which wins all ties,
// is a round trip of 120 ms away.
func withFarVoter(t *testing.T, size int) (*cluster, *member) {
	t.Helper()
	c := newCluster(t, testutil.Seed(t), size, nil, firstIsFar)
	c.mustPut("a")
	require.NoError(t, c.leader().node.TransferLeader(t.Context(), uint64(size)))
	time.Sleep(4 * time.Second)
	require.EqualValues(t, size, c.leader().id)
	return c, c.leader()
}

func (c *cluster) drop(lost func(m *raftpb.Message) bool) {
	c.net.set(func() { c.net.filter = func(m *raftpb.Message) bool { return !lost(m) } })
}

func TestAFarVoterIsNotTheSuccessor(t *testing.T) {
	slowDisk := func(_ *testing.T, c *cluster, old *member) {
		old.log.slow(600 * time.Millisecond)
		for c.leader() == old {
			_, _ = old.node.Propose(c.t.Context(), []byte("b"))
			time.Sleep(time.Second)
		}
	}
	for cause, leave := range map[string]func(*testing.T, *cluster, *member){
		"stop":      func(t *testing.T, _ *cluster, old *member) { require.NoError(t, old.node.HandOver(t.Context())) },
		"fault":     func(_ *testing.T, _ *cluster, old *member) { old.node.SetCondition(Condition{Fault: ErrStopped}) },
		"slow disk": slowDisk,
		"deposed": func(t *testing.T, c *cluster, old *member) {
			c.drop(func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgTimeoutNow })
			slowDisk(t, c, old)
		},
		"exit": func(t *testing.T, c *cluster, old *member) {
			require.NoError(t, old.crash())
			t.Cleanup(c.refusing(old.id))
		},
	} {
		for _, size := range []int{3, 5} {
			t.Run(fmt.Sprint(cause, " of ", size), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					c, old := withFarVoter(t, size)
					leave(t, c, old)
					time.Sleep(2 * time.Second)
					require.NotContains(t, []uint64{1, old.id}, c.leader().id)
				})
			})
		}
	}
}

func TestHandOverToChoosesAmongThoseThatStay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, old := withFarVoter(t, 5)
		defer c.write(8)()
		c.members[1].log.slow(200 * time.Millisecond)
		time.Sleep(4 * time.Second)
		require.Equal(t, map[uint64]string{2: "disk"}, old.node.Degraded())
		require.ErrorIs(t, old.node.HandOverTo(t.Context(), func(id uint64) bool { return id == 2 }), ErrNoSuccessor)
		require.NoError(t, old.node.HandOverTo(t.Context(), func(id uint64) bool { return id == 1 || id == 2 || id == 4 }))
		require.EqualValues(t, 4, c.leader().id)
	})
}
