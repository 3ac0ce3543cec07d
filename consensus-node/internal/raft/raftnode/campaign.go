package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// holdVoteRequests moves the vote requests of a Ready into its log write, so that they leave after the sync. It
// returns the remaining messages. Raft itself holds back only responses, and would let a candidate win a term that
// it has not stored. DESIGN.md has the consequences.
func holdVoteRequests(msgs []*raftpb.Message) []*raftpb.Message {
	isRequest := func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgVote }
	if !slices.ContainsFunc(msgs, isRequest) {
		return msgs
	}
	// A campaign changes the term, so its Ready has a log write.
	write := msgs[slices.IndexFunc(msgs, func(m *raftpb.Message) bool { return m.GetTo() == raft.LocalAppendThread })]
	for _, m := range msgs {
		if isRequest(m) {
			write.Responses = append(write.Responses, m)
		}
	}
	return slices.DeleteFunc(msgs, isRequest)
}

// awaitsOwnVote reports whether this member is a candidate that has not synced its term. No other member has heard of
// its campaign yet.
func (l *loop) awaitsOwnVote() bool { return l.state == raft.StateCandidate && l.ownVote < l.term }

// campaignAlone makes a sole voter the leader without waiting for an election timeout.
func (l *loop) campaignAlone() {
	if l.alone() && l.voters[0] == l.n.cfg.ID && l.leader == 0 && l.state == raft.StateFollower {
		_ = l.raw.Campaign() // refused while membership changes are unapplied; retried after apply
	}
}
