package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// answersAtOnce responds to m and returns true if m is a read index request that needs no round of
// heartbeats, because its sender and this leader are a quorum. The sender confirms the leadership
// itself, by discarding a response of an earlier term than its own. DESIGN.md has the safety argument.
func (l *loop) answersAtOnce(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgReadIndex || !l.termBegan() || !l.isQuorumWith(m.GetFrom()) {
		return false
	}
	response := &raftpb.Message{
		Type: raftpb.MsgReadIndexResp.Enum(), From: &l.n.cfg.ID, To: m.From,
		Term: new(l.term), Index: new(l.commit), Entries: m.GetEntries(),
	}
	l.n.transport.Send(l.delayedCommits.answers(nil, coverOffers(response)))
	return true
}

// isQuorumWith reports whether this member and the other one are a majority of the voters.
func (l *loop) isQuorumWith(other uint64) bool {
	const votersMax = 3
	return len(l.voters) <= votersMax && !l.joint && l.votes() && slices.Contains(l.voters, other)
}
