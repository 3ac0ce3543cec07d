package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
)

// A leader that had not stored its term could win that term again after a crash, and write other entries in it.
func TestACandidateAsksForVotesOnlyAfterItHasSyncedItsTerm(t *testing.T) {
	for name, campaign := range map[string]func(c *stepped){
		"after a transfer": func(c *stepped) {
			_, err := c.member(1).TransferLeader(3)
			require.NoError(c.t, err)
		},
		"after a timeout": func(c *stepped) {
			for _, m := range c.members {
				require.NoError(c.t, m.input(func() { _ = m.n.loop.raw.ForgetLeader() }))
			}
			require.NoError(c.t, c.member(3).input(func() { _ = c.member(3).n.loop.raw.Campaign() }))
			require.NoError(c.t, c.member(3).Append()) // its own pre-vote
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newStepped(t, voters(1, 2, 3))
			candidate, term := c.member(3), c.member(1).n.Term()
			candidate.diskHangs = true
			campaign(c)
			c.settle(everywhere)
			require.Equal(t, Leadership{Term: term, State: raft.StateCandidate}, candidate.n.Status().Leadership)
			require.Equal(t, term, c.member(2).n.Term())

			candidate.diskHangs = false
			c.settle(everywhere)
			require.Equal(t, Leadership{Leader: 3, Term: term + 1, State: raft.StateLeader}, candidate.n.Status().Leadership)
		})
	}
}

// Otherwise an election would fail whenever two syncs in a row take longer than the election timeout.
func TestACandidatesOwnSyncDoesNotCountAgainstItsElection(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3))
	candidate, term := c.member(3), c.member(1).n.Term()
	candidate.diskHangs = true
	_, err := c.member(1).TransferLeader(3)
	require.NoError(t, err)
	c.settle(everywhere)
	for range 3 * candidate.n.cfg.ElectionTicks {
		require.NoError(t, candidate.Tick())
	}
	candidate.diskHangs = false
	c.settle(everywhere)
	require.Equal(t, Leadership{Leader: 3, Term: term + 1, State: raft.StateLeader}, candidate.n.Status().Leadership)
}
