package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestAFollowerThatLostAcknowledgedEntriesStops(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		last := c.mustPut("a")
		c.agree()
		leader := c.leader()
		follower, term := c.members[leader.id%3], leader.node.Status().Term
		heartbeat := func(term uint64) {
			require.NoError(t, follower.node.Step(t.Context(), &raftpb.Message{
				Type: raftpb.MsgHeartbeat.Enum(), From: &leader.id, To: &follower.id, Term: &term, Commit: new(last + 5),
			}))
		}
		heartbeat(term - 1) // a later leader may have replaced those entries
		last = c.mustPut("b")
		c.agree()
		heartbeat(term)
		<-follower.node.Stopped()
		var rollback *RolledBackError
		require.ErrorAs(t, follower.crash(), &rollback)
		require.Equal(t, RolledBackError{Last: last, Acknowledged: last + 5}, *rollback)
	})
}

// A member that has committed more than a rolled-back leader has acknowledges its own commit index.
func TestAnAcknowledgementBeyondTheLogCommitsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		last := c.mustPut("a")
		c.agree()
		leader := c.leader()
		c.net.isolate(leader.id)
		require.NoError(t, leader.node.Step(t.Context(), &raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), From: new(leader.id%3 + 1), To: &leader.id, Term: new(leader.node.Status().Term), Index: new(last + 5),
		}))
		time.Sleep(10 * time.Millisecond)
		position, err := leader.node.Propose(t.Context(), []byte("b"))
		require.NoError(t, err)
		require.Equal(t, last+2, position.Index, "an empty entry has taken the place of the other member's")
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, last, leader.node.Status().Commit)
	})
}
