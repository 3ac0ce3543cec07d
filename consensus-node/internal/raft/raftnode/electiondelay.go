package raftnode

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// electionDelay keeps the syncs of an election from counting against the election timeout, so that a majority of slow
// disks can elect a leader. DESIGN.md has the rules. The loop owns it.
type electionDelay struct {
	// ticks counts how long this member has waited for the votes of term.
	term  uint64
	ticks int
	// ahead holds the voters that have rejected a pre-vote since there was a leader, because their logs are longer.
	ahead []uint64
}

// admits notes the response to a pre-vote, and reports whether Raft may see a peer's message.
func (d *electionDelay) admits(l *loop, m *raftpb.Message) bool {
	switch m.GetType() { //nolint:exhaustive // only pre-votes matter
	case raftpb.MsgPreVote:
		// Raft would grant it after the write. If that write is a vote, the pre-vote then deposes the winner.
		return l.outliers.log.waiting(l.n.cfg.Now()) < l.n.cfg.Tick
	case raftpb.MsgPreVoteResp:
		d.ahead = slices.DeleteFunc(d.ahead, func(id uint64) bool { return id == m.GetFrom() })
		if m.GetReject() && slices.Contains(l.voters, m.GetFrom()) {
			d.ahead = append(d.ahead, m.GetFrom())
		}
	}
	return true
}

// skipsTick reports whether Raft must not see this tick.
func (d *electionDelay) skipsTick(l *loop) bool {
	if l.leader != 0 {
		d.ahead = nil
		return false
	}
	now := l.n.cfg.Now()
	// The write may be a vote. In any case, a campaign would have to wait for it.
	if l.awaitsOwnVote() || l.outliers.log.waiting(now) > 0 {
		return true
	}
	if l.state != raft.StateCandidate {
		return false
	}
	if d.term != l.term {
		d.term, d.ticks = l.term, 0
	}
	d.ticks++
	return d.awaitsSlowVote(l, now)
}

// awaitsSlowVote reports whether a voter is still writing, and a new campaign could not be much faster than this one.
func (d *electionDelay) awaitsSlowVote(l *loop, now time.Duration) bool {
	detector := l.outliers.detector
	if !slices.ContainsFunc(l.voters, func(id uint64) bool { return detector.Writing(now, id) > 0 }) {
		return false
	}
	couldVote := func(id uint64, _ bool) bool { return !slices.Contains(d.ahead, id) }
	// A voter may have had to finish another write first.
	return time.Duration(d.ticks)*l.n.cfg.Tick/2 < detector.QuorumSync(now, l.n.cfg.ID, couldVote)
}
