package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// These tests cover the conditions in DESIGN.md. Each fails if its condition is removed.

func TestAFollowerReadsInOneRoundTrip(t *testing.T) {
	for _, conf := range []*raftpb.ConfState{
		voters(1, 2), voters(1, 2, 3), {Voters: []uint64{1, 2, 3}, Learners: []uint64{4}},
	} {
		c := newStepped(t, conf)
		written := c.write(1, everywhere)
		require.Less(t, c.member(2).n.Status().Applied, written, "the commit notification is delayed")
		read := c.read(2)
		require.Empty(t, c.settle(among(1, 2).except(raftpb.MsgHeartbeat)))
		c.returns(read, written)
		require.Equal(t, written, c.member(2).n.Status().Applied)
	}
}

func TestAnEarlierResponseCompletesNoLaterRead(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3))
	first := c.read(2)
	late := c.settle(among(1, 2).except(raftpb.MsgReadIndexResp))
	written := c.write(1, everywhere)
	second := c.read(2)
	require.Len(t, c.member(2).n.loop.reads.flights, 2)
	c.deliver(late...)
	c.returns(first, written-1)
	c.waits(second)
	c.settle(everywhere)
	c.returns(second, written)
}

func TestAFollowerDiscardsTheResponseOfADeposedLeader(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3))
	c.elect(3, among(2, 3))
	written := c.write(3, among(2, 3))
	read := c.read(2)
	requests := c.settle(among())
	require.Len(t, requests, 1)

	requests[0].To = new(uint64(1))
	c.deliver(requests...)
	responses := c.settle(among())
	require.Less(t, responses[len(responses)-1].GetIndex(), written)
	c.deliver(responses...)
	c.waits(read)

	requests[0].To = new(uint64(3))
	c.deliver(requests...)
	c.settle(among(2, 3))
	c.returns(read, written)
}

func TestOnlyALeaderThatHasCommittedAnswersAtOnce(t *testing.T) {
	t.Run("new leader", func(t *testing.T) {
		c := newStepped(t, voters(1, 2, 3))
		written := c.write(1, everywhere)
		noCommit := among(2, 3).except(raftpb.MsgAppResp)
		c.elect(3, noCommit)
		require.Less(t, c.member(3).n.Status().Commit, written)
		read := c.read(2)
		c.settle(noCommit)
		c.waits(read)
		for range 2 { // every second repetition of a lost acknowledgement is omitted
			require.NoError(t, c.member(3).Tick())
			c.settle(among(2, 3))
		}
		c.returns(read, written+1)
	})
	t.Run("follower", func(t *testing.T) {
		c := newStepped(t, voters(1, 2, 3))
		c.write(1, among(1, 2))
		read := c.read(2)
		requests := c.settle(among())
		requests[0].To = new(uint64(3))
		c.deliver(requests...)
		c.settle(among(2, 3))
		c.waits(read)
	})
}

func TestTwoOfFiveVotersConfirmNothing(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3, 4, 5))
	c.elect(3, among(3, 4, 5))
	c.write(3, among(3, 4, 5))
	read := c.read(2)
	c.settle(among(1, 2))
	c.waits(read)
}

func TestTwoOfFourVotersConfirmNothing(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3, 4))
	read := c.read(2)
	c.settle(among(1, 2))
	c.waits(read)
}

func TestALearnerConfirmsNothing(t *testing.T) {
	conf := &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}
	t.Run("directly", func(t *testing.T) {
		c := newStepped(t, conf)
		c.elect(3, among(2, 3))
		c.write(3, among(2, 3))
		read := c.read(4)
		c.settle(among(1, 4))
		c.waits(read)
	})
	t.Run("through a voter", func(t *testing.T) {
		c := newStepped(t, conf)
		read := c.read(4)
		requests := c.settle(among())
		requests[0].To = new(uint64(2))
		c.deliver(requests...)
		c.settle(passes(everywhere).except(raftpb.MsgHeartbeatResp))
		c.waits(read)
	})
}

// The loop can take a request between the removal and the Ready in which it steps down.
func TestARemovedLeaderConfirmsNothing(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3, 4))
	read := c.read(2)
	requests := c.settle(among())
	leader := c.member(1)
	require.NoError(t, leader.input(func() {
		l := &leader.n.loop
		removal := &raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(1))}
		l.setMembers(l.raw.ApplyConfChange(removal))
		l.stepPeer(requests[0])
	}))
	c.settle(among(1, 2))
	c.waits(read)
}

func TestAJointConfigurationNeedsBothQuorums(t *testing.T) {
	c := newStepped(t, &raftpb.ConfState{Voters: []uint64{1, 2, 3}, VotersOutgoing: []uint64{1, 4, 5}})
	read := c.read(2)
	lost := c.settle(among(1, 2, 3))
	c.waits(read)
	c.deliver(lost...)
	c.settle(everywhere)
	c.returns(read, c.member(1).n.Status().Commit)
}

func TestTheLeaderDoesNotConfirmItsOwnRead(t *testing.T) {
	c := newStepped(t, voters(1, 2, 3))
	c.elect(3, among(2, 3))
	c.write(3, among(2, 3))
	read := c.read(1)
	c.settle(among(1))
	c.waits(read)

	// Another member can forward a request that this one made as a follower.
	own := []*raftpb.Entry{{Data: c.member(1).n.loop.reads.id(1)}}
	c.deliver(&raftpb.Message{Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(1)), To: new(uint64(1)), Entries: own})
	require.Empty(t, c.settle(among()))
}
