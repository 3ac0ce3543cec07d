package raftnode

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// RolledBackError is the cause of a [FatalError] if this member lacks entries that it has acknowledged. It may have
// forgotten votes too.
type RolledBackError struct {
	// Last is the log's last index, and Acknowledged one that the leader has from this member.
	Last, Acknowledged uint64
}

func (e *RolledBackError) Error() string {
	return fmt.Sprintf("this member's log ends at entry %d, but it has acknowledged entry %d: "+
		"its data directory was rolled back, for example to a disk snapshot or an old copy, or its disk has lost writes", e.Last, e.Acknowledged)
}

// consistent reports whether Raft may see a message. It catches the two that only a rolled-back disk can cause, and
// that Raft would answer with a panic or a wrong commit index.
func (l *loop) consistent(m *raftpb.Message) bool {
	switch {
	case m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > l.lastIndex && m.GetTerm() >= l.raw.BasicStatus().GetTerm():
		// A heartbeat commits no more than its receiver has acknowledged.
		l.n.cancel(&FatalError{Cause: CauseRaft, Err: &RolledBackError{Last: l.lastIndex, Acknowledged: m.GetCommit()}})
		return false
	case m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetIndex() > l.lastIndex && l.state == raft.StateLeader && m.GetTerm() == l.term:
		// The sender has committed entries that this leader lacks. Committing another entry in their place
		// makes the two running hashes differ, which the members then find.
		_ = l.raw.Propose(nil) // the next acknowledgement repeats a proposal that is dropped
		return false
	}
	return true
}
