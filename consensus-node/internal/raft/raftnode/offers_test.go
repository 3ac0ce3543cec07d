package raftnode

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// These tests cover the conditions of early commits in DESIGN.md. Each fails if its condition is removed.

func newOffering(t *testing.T, conf *raftpb.ConfState) *stepped {
	t.Helper()
	c := newStepped(t, conf)
	c.offering = true
	return c
}

// unacknowledged loses the acknowledgements of entries, so that the leader commits nothing.
func (p passes) unacknowledged() passes { return p.except(raftpb.MsgAppResp) }

// propose returns the index of a new entry, and the messages that did not arrive.
func (c *stepped) propose(id uint64, arrives passes) (index uint64, lost []*raftpb.Message) {
	c.t.Helper()
	proposal, err := c.member(id).Propose([]byte("x"))
	require.NoError(c.t, err)
	position, err, _ := proposal.Answer()
	require.NoError(c.t, err)
	return position.Index, c.settle(arrives)
}

// appliers returns the members that have applied an index.
func (c *stepped) appliers(index uint64) (ids []uint64) {
	for _, m := range c.members {
		if m.n.Status().Applied >= index {
			ids = append(ids, m.n.cfg.ID)
		}
	}
	return ids
}

// heartbeats lets a leader repair what was lost. Every second repetition of an acknowledgement is omitted.
func (c *stepped) heartbeats(id uint64, arrives passes) {
	c.t.Helper()
	for range 4 {
		require.NoError(c.t, c.member(id).Tick())
		c.settle(arrives)
		c.announce(id, arrives)
	}
}

func TestAFollowerCommitsWithoutTheLeader(t *testing.T) {
	for name, test := range map[string]struct {
		conf *raftpb.ConfState
		want []uint64
	}{
		"two voters":   {voters(1, 2), []uint64{2}},
		"three voters": {voters(1, 2, 3), []uint64{2, 3}},
		"a learner":    {&raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}, []uint64{2, 3}},
		"four voters":  {voters(1, 2, 3, 4), nil},
		"five voters":  {voters(1, 2, 3, 4, 5), nil},
		"joint":        {&raftpb.ConfState{Voters: []uint64{1, 2, 3}, VotersOutgoing: []uint64{1, 4, 5}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOffering(t, test.conf)
			index, _ := c.propose(1, passes(everywhere).unacknowledged())
			require.Equal(t, test.want, c.appliers(index))
			require.Equal(t, test.want != nil, c.member(1).n.Offering())
		})
	}
}

func TestNoOfferUnlessItSavesTime(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3))
	index, _ := c.propose(1, passes(everywhere).unacknowledged())
	require.Empty(t, c.appliers(index))
	require.False(t, c.member(1).n.Offering())
}

func TestTheLeaderOffersOnlyWhatItHasSynced(t *testing.T) {
	c, arrives := newOffering(t, voters(1, 2, 3)), among(1, 2).unacknowledged()
	first, err := c.member(1).Propose([]byte("x"))
	require.NoError(t, err)
	require.NoError(t, c.member(1).Append()) // the loop gets the response after it has sent the second entry
	c.member(1).diskHangs = true
	second, _ := c.propose(1, arrives)
	position, _, _ := first.Answer()
	require.Equal(t, []uint64{2}, c.appliers(position.Index))
	require.Empty(t, c.appliers(second))

	c.member(1).diskHangs = false
	c.settle(arrives)
	require.Equal(t, []uint64{2}, c.appliers(second))
}

func TestAFollowerUsesAnOfferOnlyAfterItsOwnSync(t *testing.T) {
	c, arrives := newOffering(t, voters(1, 2, 3)), among(1, 2).unacknowledged()
	c.member(2).diskHangs = true
	index, lost := c.propose(1, arrives)
	require.Equal(t, index, c.member(2).n.loop.commit, "the offer has not arrived")
	require.Empty(t, c.appliers(index))
	require.False(t, slices.ContainsFunc(lost, func(m *raftpb.Message) bool { return m.GetFrom() == 2 }))

	c.member(2).diskHangs = false
	c.settle(arrives)
	require.Equal(t, []uint64{2}, c.appliers(index))
}

// The log that a new leader inherits can hold entries that a later leader may replace, and changes of the membership.
func TestANewLeaderOffersNothingBeforeItsFirstCommit(t *testing.T) {
	c := newOffering(t, voters(1, 2, 3))
	c.member(1).diskHangs = true
	inherited, _ := c.propose(1, passes(everywhere).unacknowledged())
	c.elect(3, among(2, 3).unacknowledged())
	require.NoError(t, c.member(3).input(func() { // as if the follower had answered a probe
		probed := &raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(3)),
			Term: new(c.member(3).n.loop.term), Index: new(inherited),
		}
		c.member(3).n.loop.stepPeer(probed)
	}))
	c.propose(3, among(2, 3).unacknowledged())
	require.Empty(t, c.appliers(inherited))
}

// The follower would exit before the leader has its acknowledgement, and the leader could then never commit again.
func TestAChangeOfTheMembershipIsNotOffered(t *testing.T) {
	c, arrives := newOffering(t, voters(1, 2)), among(1, 2).unacknowledged()
	removal := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(2))}
	_, err := c.member(1).ProposeConfChange(removal)
	require.NoError(t, err)
	c.settle(arrives)
	next, _ := c.propose(1, arrives)
	require.Empty(t, c.appliers(next-1))
}

// Member 2 shows a write, of which the leader knows no acknowledgement. Every read that follows must include it.
func TestEveryReadCoversTheOffers(t *testing.T) {
	for name, test := range map[string]struct {
		member   uint64
		periodic bool
	}{
		"leader": {1, false}, "follower": {3, false}, "learner": {4, false},
		"leader, periodic": {1, true}, "follower, periodic": {3, true}, "learner, periodic": {4, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOffering(t, &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}})
			shown, _ := c.propose(1, among(1, 2).unacknowledged())
			require.Equal(t, []uint64{2}, c.appliers(shown))

			var read *Read
			if test.periodic {
				read = c.member(test.member).JoinPeriodicRead()
			} else {
				read = c.read(test.member)
			}
			c.heartbeats(1, among(1, 3, 4).except(raftpb.MsgApp))
			c.waits(read)
			c.heartbeats(1, everywhere)
			c.returns(read, shown)
		})
	}
}

func TestAReadDoesNotWaitForLaterOffers(t *testing.T) {
	for _, member := range []uint64{1, 4} {
		c := newOffering(t, &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}})
		before := c.member(1).n.Status().Commit
		read := c.read(member)
		responses := c.settle(passes(everywhere).except(raftpb.MsgHeartbeatResp))
		c.propose(1, passes(everywhere).unacknowledged())
		c.deliver(responses...)
		c.settle(passes(everywhere).unacknowledged())
		c.returns(read, before)
	}
}

// Only the leader has the offered entries. Its successor's log ends before them, and stays that short.
func TestAReadSurvivesTheLossOfAnOffer(t *testing.T) {
	for _, member := range []uint64{1, 2} {
		c := newOffering(t, voters(1, 2, 3))
		for range 5 {
			c.propose(1, among())
		}
		read := c.read(member)
		c.settle(passes(everywhere).except(raftpb.MsgApp))
		c.waits(read)

		c.elect(3, among(2, 3))
		c.heartbeats(3, everywhere)
		c.returns(read, c.member(3).n.Status().Commit)

		c.elect(1, everywhere)
		read = c.read(member)
		c.settle(everywhere)
		c.returns(read, c.member(1).n.Status().Commit)
	}
}

func TestAnOfferReplacesTheCommitNotification(t *testing.T) {
	c := newOffering(t, voters(1, 2))
	appends := 0
	counted := func(m *raftpb.Message) bool {
		if m.GetType() == raftpb.MsgApp {
			appends++
		}
		return true
	}
	c.write(1, counted)
	c.announce(1, counted)
	require.Equal(t, 2, appends, "the entry and the offer")
}

func TestAFollowerThatMissesAnEntryAndItsOfferCatchesUp(t *testing.T) {
	c := newOffering(t, voters(1, 2, 3))
	index := c.write(1, among(1, 2))
	c.heartbeats(1, everywhere)
	require.Equal(t, []uint64{1, 2, 3}, c.appliers(index))
}
