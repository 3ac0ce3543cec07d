package raftnode

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// quietTicks is how many ticks a leader must be silent before its followers consider it gone. A
// live leader sends a message on every tick.
const quietTicks = 2

// succession is a follower's state for fast failover. The loop owns it.
//
// When a process exits, its port refuses connections immediately, so there is no need to wait for
// an election timeout. Followers whose silent leader refuses connections forget it and campaign in
// turn. Safety does not depend on their being right: a new leader needs a quorum that has forgotten
// the old one, just as a transfer needs a quorum.
type succession struct {
	gone  uint64 // the leader reported as gone, or 0
	term  uint64 // that leader's term
	quiet int    // ticks since the leader's last message
	// deposing is set if that leader is not gone but degraded, and this node ignores it.
	deposing bool
}

// depose treats the leader as gone for half an election timeout. If no quorum does the same, the pre-votes fail
// and the leader stays.
func (s *succession) depose(l *loop) {
	l.n.cfg.Logger.Info("the degraded leader has not stepped down: starting an election", "leader", fmt.Sprintf("%x", l.leader))
	*s = succession{gone: l.leader, term: l.term, quiet: quietTicks - 1, deposing: true}
	_ = l.raw.ForgetLeader()
}

// ignores reports whether m would make this node follow the leader that it is deposing.
func (s *succession) ignores(m *raftpb.Message) bool {
	return s.deposing && m.GetFrom() == s.gone && m.GetTerm() == s.term && m.GetType() != raftpb.MsgTimeoutNow
}

// ReportGone reports that member id refuses connections, so its process has probably exited. It
// never blocks and may be called repeatedly.
func (n *Node) ReportGone(id uint64) {
	select {
	case n.gone <- id:
	default: // the queue is full; the transport will report again
	}
}

// noteGone handles a ReportGone. It ignores members other than the leader.
func (s *succession) noteGone(l *loop, id uint64) {
	if id == l.leader && l.state == raft.StateFollower {
		s.gone, s.term = id, l.term
	}
}

// heard resets the failover state if m comes from the leader.
func (s *succession) heard(l *loop, m *raftpb.Message) {
	if from := m.GetFrom(); !s.deposing && (from == l.leader || from == s.gone) {
		*s = succession{}
	}
}

// tick makes Raft forget a leader whose process has exited, and campaigns when it is this node's turn. The
// remaining voters take turns of one tick, best successor first.
func (s *succession) tick(l *loop) {
	s.quiet++
	if s.quiet > l.n.cfg.ElectionTicks || s.gone == l.leader && s.quiet >= quietTicks {
		l.forgetAsLearner()
	}
	if s.gone == 0 || s.quiet < quietTicks {
		return
	}
	// After an election timeout, Raft has started its own election or no member can win one.
	limit := l.n.cfg.ElectionTicks
	if s.deposing {
		limit /= 2
	}
	if l.term != s.term || l.leader != 0 && l.leader != s.gone || s.quiet > limit+quietTicks {
		s.gone, s.deposing = 0, false
		return
	}
	if l.joint || !l.votes() { // the normal election timeout applies
		return
	}
	if l.leader == s.gone {
		l.n.cfg.Logger.Info("the leader's process has exited", "leader", fmt.Sprintf("%x", s.gone))
		_ = l.raw.ForgetLeader()
	}
	if l.successors.hasTurn(s.gone, s.quiet-quietTicks) {
		_ = l.raw.Campaign() // starts a pre-vote; refused while membership changes are unapplied
	}
}

// forgetAsLearner makes a member that cannot campaign stop naming its leader, as a voter does when it campaigns.
func (l *loop) forgetAsLearner() {
	if l.leader != 0 && l.state == raft.StateFollower && !slices.Contains(l.voters, l.n.cfg.ID) {
		_ = l.raw.ForgetLeader()
	}
}

// called holds the MsgTimeoutNow of a leadership transfer to this node. The loop owns it.
type called struct {
	by    *raftpb.Message // nil if there is none
	ticks int             // ticks since it arrived
	last  uint64          // the log's last index when it arrived
}

// answer replays a MsgTimeoutNow after each apply. Raft ignores the message while a membership
// change is unapplied, and the leader does not keep resending it. Without the replay, writes would
// be blocked until the transfer times out.
func (c *called) answer(l *loop) {
	if c.by == nil {
		return
	}
	st := l.raw.BasicStatus()
	// A leader accepts no writes during a transfer, so a new entry or an election timeout means
	// that the transfer was aborted.
	if st.RaftState != raft.StateFollower || st.GetTerm() != c.by.GetTerm() || c.ticks >= l.n.cfg.ElectionTicks-1 || l.lastIndex != c.last {
		c.by = nil
		return
	}
	_ = l.raw.Step(c.by)
}
