package raftnode

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/fitness"
)

// Leadership is the leader and term known to this node.
type Leadership struct {
	// Leader is 0 while there is none.
	Leader, Term uint64
	// State is this node's own role.
	State raft.StateType
}

// Status describes the node. Its fields are current but are not read atomically.
type Status struct {
	ID uint64
	Leadership
	// Commit is the highest committed index known here, Applied the highest applied.
	Commit, Applied uint64
	// Learner is set if this node replicates but does not vote.
	Learner bool
}

// Peer is a leader's view of one member.
type Peer struct {
	// Match is the highest index known to be in the member's log.
	Match uint64
	State tracker.StateType
	// Active is set if the member responded within the last election timeout.
	Active, Learner bool
}

// status is the state that the loop publishes to other goroutines.
type status struct {
	commit, applied atomic.Uint64
	learner         atomic.Bool
	offering        atomic.Bool
	degraded        atomic.Pointer[map[uint64]string]
	assessed        atomic.Pointer[fitness.Status]
	stall           stall

	mu      sync.Mutex
	now     Leadership
	changed chan struct{} // closed at the next change
}

// Leadership returns the current leadership and a channel that is closed when it changes or the
// node stops.
func (n *Node) Leadership() (Leadership, <-chan struct{}) {
	s := &n.status
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.now, s.changed
}

// Status returns the node's state. It is cheap and does not involve the loop.
func (n *Node) Status() Status {
	s := &n.status
	s.mu.Lock()
	now := s.now
	s.mu.Unlock()
	return Status{ID: n.cfg.ID, Leadership: now, Commit: s.commit.Load(), Applied: s.applied.Load(), Learner: s.learner.Load()}
}

// Term returns the current term.
func (n *Node) Term() uint64 { return n.Status().Term }

// Peers returns the replication progress of all members, including this one, or nil if this node is
// not the leader.
func (n *Node) Peers(ctx context.Context) (map[uint64]Peer, error) {
	var peers map[uint64]Peer
	err := n.do(ctx, func() {
		if n.loop.raw.BasicStatus().RaftState == raft.StateLeader {
			peers = n.loop.peers()
		}
	})
	return peers, err
}

func (l *loop) peers() map[uint64]Peer {
	peers := map[uint64]Peer{}
	l.raw.WithProgress(func(id uint64, typ raft.ProgressType, p tracker.Progress) {
		peers[id] = Peer{
			Match: p.Match, State: p.State,
			Active: p.RecentActive, Learner: typ == raft.ProgressTypeLearner,
		}
	})
	return peers
}

// Stopped returns a channel that is closed when the node has stopped.
func (n *Node) Stopped() <-chan struct{} { return n.done }

// observe publishes the changes of the last Ready.
func (l *loop) observe() {
	s := &l.n.status
	s.commit.Store(l.commit)
	now := Leadership{Leader: l.leader, Term: l.term, State: l.state}
	if l.awaitsOwnVote() { // services would take the new term for the end of a leader that still works
		now.Term--
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now == s.now {
		return
	}
	s.now = now
	s.wake()
}

func (s *status) wake() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// stop clears the leader when the node stops.
func (s *status) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now.Leader, s.now.State = 0, raft.StateFollower
	s.wake()
}

func (l *loop) votes() bool { return slices.Contains(l.voters, l.n.cfg.ID) }
