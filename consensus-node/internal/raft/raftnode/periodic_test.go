package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// quietCluster returns an idle cluster whose messages take far less than a tick.
func quietCluster(t *testing.T, tick time.Duration) *cluster {
	t.Helper()
	c := newCluster(t, 1, 3, func(cfg *Config) { cfg.Tick = tick }, func(w *network) { w.faults.delayMax = w.faults.delayMin })
	c.mustPut("a")
	time.Sleep(10 * tick)
	return c
}

func startPeriodicRead(t *testing.T, n *Node) chan readAnswer {
	t.Helper()
	answer := make(chan readAnswer, 1)
	go func() {
		index, err := n.PeriodicReadIndex(t.Context())
		answer <- readAnswer{index, err}
	}()
	return answer
}

func TestPeriodicReadsCauseNoHeartbeats(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := quietCluster(t, periodicTickMax)
		var heartbeats kept
		c.net.set(func() {
			c.net.filter = func(m *raftpb.Message) bool {
				if m.GetType() == raftpb.MsgHeartbeat {
					heartbeats.add(m)
				}
				return true
			}
		})
		began := time.Now()
		for range 10 {
			for _, m := range c.members {
				index, asked := c.mustPut("v"), time.Now()
				got, err := m.node.PeriodicReadIndex(t.Context())
				require.NoError(t, err)
				require.GreaterOrEqual(t, got, index)
				require.Less(t, time.Since(asked), 2*periodicTickMax+10*time.Millisecond)
			}
		}
		require.LessOrEqual(t, len(heartbeats.all()), 2*int(time.Since(began)/periodicTickMax+1))
		for _, m := range c.members {
			require.Zero(t, m.node.Counts().SlowReads)
		}
	})
}

func TestAPeriodicReadDelaysNoOtherRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := quietCluster(t, periodicTickMax)
		for _, m := range c.members {
			for offset := time.Duration(0); offset < 2*periodicTickMax; offset += 2 * time.Millisecond {
				periodic := startPeriodicRead(t, m.node)
				time.Sleep(offset)
				asked := time.Now()
				_, err := m.node.ReadIndex(t.Context())
				require.NoError(t, err)
				require.LessOrEqual(t, time.Since(asked), 5*time.Millisecond)
				require.NoError(t, (<-periodic).err)
			}
		}
	})
}

func TestPeriodicReadsDoNotWaitForLongTicks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, m := range quietCluster(t, 3*periodicTickMax).members {
			asked := time.Now()
			_, err := m.node.PeriodicReadIndex(t.Context())
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(asked), 5*time.Millisecond)
		}
	})
}

func TestAPeriodicReadNeedsAQuorum(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := quietCluster(t, periodicTickMax)
		c.net.set(func() {
			c.net.filter = func(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgHeartbeatResp }
		})
		synctest.Wait()
		var answers []chan readAnswer
		for _, m := range c.members {
			answers = append(answers, startPeriodicRead(t, m.node))
		}
		time.Sleep(4 * periodicTickMax)
		for _, answer := range answers {
			pending(t, answer, "no heartbeat was acknowledged")
		}
		c.net.set(func() { c.net.filter = nil })
		for _, answer := range answers {
			require.NoError(t, (<-answer).err)
		}
	})
}

// Members have different ticks during a rolling change of --heartbeat-interval.
func TestALeaderWithLongTicksHoldsNoRequest(t *testing.T) {
	r := readRounds{n: &Node{cfg: Config{Tick: periodicTickMax}}, l: &loop{state: raft.StateLeader}}
	request := &raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), Entries: []*raftpb.Entry{{Data: append(r.id(1), periodicMark)}}}
	require.True(t, r.holds(request))
	r.n.cfg.Tick *= 3
	require.False(t, r.holds(request))
}
