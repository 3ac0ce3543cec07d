package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// withPriorities runs the test on three members that take writes. Their priorities are their IDs, and member 3 leads.
func withPriorities(t *testing.T, test func(t *testing.T, c *cluster, preferred *member)) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		c := newCluster(t, testutil.Seed(t), 3, func(cfg *Config) { cfg.Priority = int64(cfg.ID) })
		c.mustPut("a")
		defer c.write(2)()
		c.settlesOn(3, 8*time.Second)
		test(t, c, c.members[2])
	})
}

// settlesOn requires that a member leads after the given time, and then stays for longer than a probation.
func (c *cluster) settlesOn(id uint64, after time.Duration) {
	c.t.Helper()
	time.Sleep(after)
	before := c.leader().node.Status().Leadership
	require.Equal(c.t, id, before.Leader)
	time.Sleep(8 * time.Second)
	require.Equal(c.t, before, c.leader().node.Status().Leadership)
}

func TestTheHighestPriorityLeads(t *testing.T) {
	for _, size := range []int{2, 5} {
		for _, avoidDegraded := range []bool{false, true} {
			t.Run(fmt.Sprint(size, avoidDegraded), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					tune := func(cfg *Config) { cfg.Priority, cfg.AvoidDegraded = 1-int64(cfg.ID), avoidDegraded }
					c := newCluster(t, testutil.Seed(t), size, tune, firstIsFar)
					c.mustPut("a")
					defer c.write(8)()
					c.settlesOn(1, 8*time.Second)
				})
			})
		}
	}
}

func TestPriorityNeverPrefersAnUnwellMember(t *testing.T) {
	for name, set := range map[string]func(m *member, ill bool){
		"slow disk": func(m *member, ill bool) { m.log.slow(map[bool]time.Duration{true: 200 * time.Millisecond}[ill]) },
		"fault": func(m *member, ill bool) {
			m.node.SetCondition(Condition{Fault: map[bool]error{true: ErrStopped}[ill]})
		},
		"partition": func(m *member, ill bool) {
			if m.c.net.heal(); ill {
				m.c.net.isolate(m.id)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPriorities(t, func(_ *testing.T, c *cluster, preferred *member) {
				set(preferred, true)
				c.settlesOn(2, 8*time.Second)
				set(preferred, false)
				c.settlesOn(3, 22*time.Second)
			})
		})
	}
}

func TestPriorityWaitsForAMemberToApplyItsBacklog(t *testing.T) {
	withPriorities(t, func(t *testing.T, c *cluster, preferred *member) {
		require.NoError(t, preferred.crash())
		c.settlesOn(2, 6*time.Second)
		gate := make(chan struct{})
		preferred.state.hold(gate)
		preferred.start(nil)
		c.settlesOn(2, 0)
		preferred.state.hold(nil)
		close(gate)
		c.settlesOn(3, 6*time.Second)
	})
}

func TestPriorityDoesNotFollowAMemberThatKeepsFailing(t *testing.T) {
	withPriorities(t, func(t *testing.T, c *cluster, preferred *member) {
		led := 0
		for range 10 {
			require.NoError(t, preferred.crash())
			time.Sleep(4 * time.Second)
			for waited := 0; c.leader().id != 2; waited++ { // it could win an election that is still open, whatever its priority
				require.Less(t, waited, 60)
				time.Sleep(time.Second)
			}
			preferred.start(nil)
			if time.Sleep(5 * time.Second); c.leader() == preferred {
				led++
			}
		}
		require.LessOrEqual(t, led, 1)
	})
}

// Each attempt blocks writes for an election timeout.
func TestFailedTransfersForPriorityBackOff(t *testing.T) {
	withPriorities(t, func(t *testing.T, c *cluster, preferred *member) {
		require.NoError(t, preferred.crash())
		c.settlesOn(2, 6*time.Second)
		attempts, last := 0, time.Time{}
		c.drop(func(m *raftpb.Message) bool {
			if m.GetType() == raftpb.MsgTimeoutNow && time.Since(last) > time.Second {
				attempts, last = attempts+1, time.Now()
			}
			return m.GetType() == raftpb.MsgTimeoutNow
		})
		preferred.start(nil)
		time.Sleep(time.Minute)
		c.net.set(func() { require.Equal(t, 4, attempts) })
	})
}

func TestAnOperatorsChoiceLeadsUntilItFails(t *testing.T) {
	withPriorities(t, func(t *testing.T, c *cluster, preferred *member) {
		require.NoError(t, preferred.node.TransferLeader(t.Context(), 1))
		c.settlesOn(1, time.Second)
		c.members[0].node.SetCondition(Condition{Fault: ErrStopped})
		c.settlesOn(3, time.Second)

		// The choice may be the member that already leads.
		require.NoError(t, preferred.crash())
		c.settlesOn(2, 6*time.Second)
		require.NoError(t, c.leader().node.TransferLeader(t.Context(), 2))
		preferred.start(nil)
		c.settlesOn(2, time.Second)
	})
}

func TestAMemberThatIsLeavingDoesNotTakeLeadershipBack(t *testing.T) {
	withPriorities(t, func(t *testing.T, c *cluster, preferred *member) {
		require.NoError(t, preferred.node.HandOver(t.Context()))
		c.settlesOn(2, time.Second)
		c.settlesOn(3, yieldTimeouts*time.Second)
	})
}
