package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestHandOverNeedsNoElectionTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		time.Sleep(time.Second)
		old := c.leader()
		start := time.Now()
		require.NoError(t, old.node.HandOver(t.Context()))
		require.NotEqual(t, old.id, c.leader().id)
		require.Less(t, time.Since(start), 100*time.Millisecond)
		var no *NotLeaderError
		require.ErrorAs(t, old.node.TransferLeader(t.Context(), 1), &no)
	})
}

// Raft resets its set of active peers once per election timeout. A handover then waits for a
// heartbeat response.
func TestHandOverWaitsUntilSomebodyWasHeardOf(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		time.Sleep(time.Second)
		old := c.leader()
		require.NoError(t, old.node.do(t.Context(), func() {
			clear(old.node.loop.conditions.reports)
			for old.node.loop.peers()[old.id%3+1].Active {
				old.node.loop.raw.Tick()
			}
		}))
		require.NoError(t, old.node.HandOver(t.Context()))
		require.NotEqual(t, old.id, c.leader().id)
	})
}

// Writes are blocked during a transfer, so a lost message must cost a tick, not an election timeout.
func TestHandOverIsRetried(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		time.Sleep(time.Second)
		old := c.leader()
		lost := 0
		c.net.set(func() {
			c.net.filter = func(m *raftpb.Message) bool {
				if m.GetType() == raftpb.MsgTimeoutNow && lost < 2 {
					lost++
					return false
				}
				return true
			}
		})
		start := time.Now()
		require.NoError(t, old.node.HandOver(t.Context()))
		require.NotEqual(t, old.id, c.leader().id)
		require.Less(t, time.Since(start), 4*testTick)
	})
}

func TestTransferToUnreachableFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("a")
		lead := c.leader()
		other := lead.id%3 + 1
		c.net.isolate(other)
		errs := make(chan error, 1)
		go func() { errs <- lead.node.TransferLeader(t.Context(), other) }()
		synctest.Wait()
		_, err := lead.node.Propose(t.Context(), []byte("x"))
		require.ErrorIs(t, err, ErrTransferring)
		require.ErrorIs(t, <-errs, ErrTransferFailed)
		c.mustPut("b")
	})
}
