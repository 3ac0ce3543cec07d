package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// tickLeader lets member 1 send heartbeats for a number of election timeouts.
func (c *stepped) tickLeader(elections int) {
	c.t.Helper()
	for range elections * c.member(1).n.cfg.ElectionTicks {
		require.NoError(c.t, c.member(1).Tick())
		c.settle(everywhere)
	}
}

func TestAStallLastsFromTwoElectionTimeoutsToTheNextCommit(t *testing.T) {
	c := newOffering(t, voters(1, 2, 3))
	leader, changes := c.member(1).n, 0
	leader.cfg.HealthChanged = func() { changes++ }
	c.member(2).diskHangs, c.member(3).diskHangs = true, true
	c.tickLeader(3)
	require.False(t, leader.MemberStatus().Stalled, "no entry waits")

	c.propose(1, everywhere)
	c.tickLeader(1)
	require.False(t, leader.MemberStatus().Stalled)
	c.tickLeader(1)
	require.True(t, leader.MemberStatus().Stalled)
	c.tickLeader(1)
	require.Equal(t, 1, changes)

	c.member(2).diskHangs = false
	c.settle(everywhere)
	require.False(t, leader.MemberStatus().Stalled, "it ends before the next tick")
	c.tickLeader(1)
	require.Equal(t, 2, changes)
}

func TestALeaderThatCommitsSlowlyIsNotStalled(t *testing.T) {
	c := newOffering(t, voters(1, 2, 3))
	c.member(3).diskHangs = true
	for range 4 { // at each tick, an entry is waiting
		c.member(2).diskHangs = true
		c.propose(1, everywhere)
		c.tickLeader(1)
		require.False(t, c.member(1).n.MemberStatus().Stalled)
		c.member(2).diskHangs = false
		c.settle(everywhere)
	}
}
