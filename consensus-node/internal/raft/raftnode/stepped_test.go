package raftnode

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// stepped is a cluster on one goroutine. The test decides which messages arrive.
type stepped struct {
	t       *testing.T
	members []*steppedMember // member i has the ID i+1
	clock   time.Duration
	// offering is the result of Config.OffersSaveTime.
	offering bool
}

// now advances with each reading, so that a read round starts while another is in flight.
func (c *stepped) now() time.Duration {
	c.clock += 10 * time.Millisecond
	return c.clock
}

type steppedMember struct {
	*Stepper
	out *wire
	// diskHangs keeps settle from writing the log.
	diskHangs bool
}

func voters(ids ...uint64) *raftpb.ConfState { return &raftpb.ConfState{Voters: ids} }

// newStepped returns a cluster in which member 1 leads, and all members have applied its first entry.
func newStepped(t *testing.T, conf *raftpb.ConfState) *stepped {
	t.Helper()
	c := &stepped{t: t}
	for id := range slices.Max(slices.Concat(conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing())) {
		hard := &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}
		entries := []*raftpb.Entry{{Index: new(uint64(1)), Term: new(uint64(1))}}
		log, state := &testLog{}, &testState{}
		require.NoError(t, log.Append(entries, hard, true))
		n, err := New(Config{
			ID: id + 1, Log: log, HardState: hard, Entries: entries, ConfState: conf,
			CommitDelay: time.Hour, Now: c.now, OffersSaveTime: func([]uint64) bool { return c.offering },
		})
		require.NoError(t, err)
		state.node = n
		m := &steppedMember{out: &wire{log: log}}
		m.Stepper, err = NewStepper(n, m.out, state, 64)
		require.NoError(t, err)
		c.members = append(c.members, m)
	}
	c.elect(1, everywhere)
	c.announce(1, everywhere)
	return c
}

func (c *stepped) member(id uint64) *steppedMember { return c.members[id-1] }

// passes decides whether a message arrives.
type passes func(*raftpb.Message) bool

func everywhere(*raftpb.Message) bool { return true }

func among(ids ...uint64) passes {
	return func(m *raftpb.Message) bool {
		return slices.Contains(ids, m.GetFrom()) && slices.Contains(ids, m.GetTo())
	}
}

func (p passes) except(types ...raftpb.MessageType) passes {
	return func(m *raftpb.Message) bool { return p(m) && !slices.Contains(types, m.GetType()) }
}

// settle runs all members until they are idle, and returns the messages that did not arrive.
func (c *stepped) settle(arrives passes) (lost []*raftpb.Message) {
	c.t.Helper()
	for busy := true; busy; {
		busy = false
		for _, m := range c.members {
			for m.CanAppend() && !m.diskHangs || m.CanAnswer() || m.CanApply() {
				if !m.diskHangs {
					require.NoError(c.t, m.Append())
				}
				require.NoError(c.t, m.Answer())
				require.NoError(c.t, m.Apply())
			}
			sent := m.out.sent
			m.out.sent = nil
			for _, message := range sent {
				busy = true
				if arrives(message) {
					c.deliver(message)
				} else {
					lost = append(lost, proto.CloneOf(message))
				}
			}
		}
	}
	return lost
}

func (c *stepped) deliver(messages ...*raftpb.Message) {
	c.t.Helper()
	for _, m := range messages {
		require.NoError(c.t, c.member(m.GetTo()).Deliver(proto.CloneOf(m)))
	}
}

// elect lets a member campaign as if all followers had missed their leader for an election timeout.
func (c *stepped) elect(id uint64, arrives passes) {
	c.t.Helper()
	for _, m := range c.members {
		if arrives(&raftpb.Message{From: &id, To: &m.n.cfg.ID, Type: raftpb.MsgVote.Enum()}) {
			require.NoError(c.t, m.input(func() { _ = m.n.loop.raw.ForgetLeader() }))
		}
	}
	candidate := c.member(id)
	require.NoError(c.t, candidate.input(func() { _ = candidate.n.loop.raw.Campaign() }))
	c.settle(arrives)
	require.Equal(c.t, raft.StateLeader, candidate.n.Status().State)
}

// announce sends the commit notifications that a leader has delayed.
func (c *stepped) announce(id uint64, arrives passes) {
	c.t.Helper()
	leader := c.member(id)
	require.NoError(c.t, leader.input(leader.n.loop.delayedCommits.release))
	c.settle(arrives)
}

// write returns the index of an entry that the leader has applied, and so may have acknowledged.
func (c *stepped) write(id uint64, arrives passes) uint64 {
	c.t.Helper()
	proposal, err := c.member(id).Propose([]byte("x"))
	require.NoError(c.t, err)
	c.settle(arrives)
	position, err, _ := proposal.Answer()
	require.NoError(c.t, err)
	require.Equal(c.t, position.Index, c.member(id).n.Status().Applied)
	return position.Index
}

func (c *stepped) read(id uint64) *Read {
	c.t.Helper()
	read := c.member(id).JoinRead()
	require.NoError(c.t, c.member(id).Ask())
	return read
}

// waits fails the test if the read has a result.
func (c *stepped) waits(read *Read) {
	c.t.Helper()
	index, done := read.Index()
	require.False(c.t, done, "the read got the index %d", index)
}

// returns fails the test unless the read has this result.
func (c *stepped) returns(read *Read, want uint64) {
	c.t.Helper()
	index, done := read.Index()
	require.True(c.t, done, "the read still waits")
	require.Equal(c.t, want, index)
}
