package raftnode

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

var errTestFault = errors.New("test fault")

func damagedCondition() Condition { return Condition{Fault: errTestFault} }

func lowCondition() Condition {
	return Condition{Fault: errTestFault, LowSpace: true, HeadroomBytes: 1 << 20}
}

func (c *cluster) followers() []*member {
	leader := c.leader()
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m == leader })
}

// settle lets conditions spread and leadership move.
func settle() { time.Sleep(10 * testTick) }

func TestAFaultyMemberLeavesLeadershipToOthers(t *testing.T) {
	for _, condition := range []Condition{damagedCondition(), lowCondition()} {
		for i := range uint64(10) {
			bubble(t, func(t *testing.T) {
				c := newCluster(t, testutil.Seed(t)+i, 5, nil)
				c.mustPut("first")
				faulty, second := c.leader(), c.followers()[0]
				second.node.SetCondition(condition)
				settle()
				faulty.node.SetCondition(condition)
				settle()
				require.NotContains(t, []*member{faulty, second}, c.leader())
				require.ErrorIs(t, c.leader().node.TransferLeader(t.Context(), faulty.id), ErrFaultyTransferee)
				c.mustPut("second")

				require.NoError(t, c.leader().node.HandOver(t.Context()))
				require.NotContains(t, []*member{faulty, second}, c.leader())
				settle()
				require.NoError(t, c.leader().crash())
				crashed := time.Now()
				if next := c.leader(); next == faulty || next == second { // the healthy members split their votes
					require.Greater(t, time.Since(crashed), campaignAfterTimeouts*time.Duration(next.node.cfg.ElectionTicks)*testTick)
					settle()
				}
				require.NotContains(t, []*member{faulty, second}, c.leader())
			})
		}
	}
}

// The member that is left may lack committed entries, so that only the faulty one can be elected.
func TestAFaultyMemberLeadsUntilAnotherCan(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("first")
		leader, faulty, behind := c.leader(), c.followers()[0], c.followers()[1]
		faulty.node.SetCondition(damagedCondition())
		c.net.isolate(behind.id)
		index := c.mustPut("second")
		require.NoError(t, leader.crash())
		c.net.heal()
		time.Sleep(100 * testTick)
		require.Equal(t, behind, c.leader())
		require.Greater(t, behind.node.Status().Applied, index)
	})
}

func TestAMemberLowOnSpacePausesAndResumes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("first")
		leader, low := c.leader(), c.followers()[0]
		low.node.SetCondition(lowCondition())
		settle()
		index := c.mustPut("second")
		settle()
		require.Less(t, low.node.Status().Applied, index)
		require.False(t, leader.node.WritesRestricted())

		low.node.SetCondition(Condition{})
		settle()
		require.GreaterOrEqual(t, low.node.Status().Applied, index)
		require.Equal(t, leader, c.leader())
		c.agree()
	})
}

func TestWritesAreRestrictedWithoutAQuorumThatHasSpace(t *testing.T) {
	for name, second := range map[string]func(c *cluster, m *member){
		"second follower low":  func(_ *cluster, m *member) { m.node.SetCondition(lowCondition()) },
		"second follower down": func(_ *cluster, m *member) { require.NoError(t, m.crash()) },
		"all low": func(c *cluster, m *member) {
			m.node.SetCondition(lowCondition())
			settle()
			c.leader().node.SetCondition(lowCondition())
		},
	} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t, 1, 3, nil)
			c.mustPut("first")
			leader, low, other := c.leader(), c.followers()[0], c.followers()[1]
			low.node.SetCondition(lowCondition())
			settle()
			c.mustPut("missed")
			second(c, other)
			settle()
			settle()
			require.True(t, leader.node.WritesRestricted(), name)
			c.mustPut("a deletion still commits")

			low.node.SetCondition(Condition{})
			leader.node.SetCondition(Condition{})
			settle()
			require.False(t, c.leader().node.WritesRestricted(), name)
		})
	}
}

func TestEntriesBeyondTheHeadroomAreNotTaken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("first")
		spacious, full := c.followers()[0], c.followers()[1]
		spacious.node.SetCondition(lowCondition())
		full.node.SetCondition(Condition{Fault: errTestFault, LowSpace: true})
		settle()
		index := c.mustPut("second")
		settle()
		require.Equal(t, index, spacious.node.Status().Applied)
		require.Less(t, full.node.Status().Applied, index)
	})
}

func TestASingleMemberRestrictsWritesAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		settle()
		node := c.leader().node
		node.SetCondition(lowCondition())
		require.True(t, node.WritesRestricted())
		settle()
		c.mustPut("it still leads")

		m := c.leader()
		require.NoError(t, m.crash())
		c.tune = func(cfg *Config) { cfg.Tick = 1000 * time.Hour }
		m.start(nil)
		m.node.SetCondition(lowCondition())
		require.True(t, c.leader().node.WritesRestricted(), "before the first tick")
	})
}

// A healthy member on a small volume takes a burst one measurement of its disk at a time.
func TestHeadroomPacesAHealthyMember(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		c.mustPut("first")
		settle()
		small := c.followers()[0]
		small.node.SetCondition(Condition{HeadroomBytes: 1})
		first := c.mustPut("second")
		settle()
		second := c.mustPut("third")
		settle()
		require.Equal(t, first, small.node.Status().Applied)
		small.node.SetCondition(Condition{HeadroomBytes: 1})
		settle()
		require.Equal(t, second, small.node.Status().Applied)
	})
}
