package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// probeBytesMax limits the entries of an append that probes where a follower's log ends.
const probeBytesMax = 32 << 10

// trimProbe removes the entries from m if it is a large probe. Raft repeats a probe after each heartbeat response until
// it is answered, so a thin link would carry the same megabyte several times. Raft does not count a probe's
// entries as sent, and starts to replicate when an empty one is accepted.
//
// later has the following messages of the same Ready. If the probe was answered after Raft had created m, the member's state no
// longer shows that, but one of them sends the same entries.
func (l *loop) trimProbe(m *raftpb.Message, later []*raftpb.Message) {
	if m.GetType() != raftpb.MsgApp || storedBytes(m.GetEntries()) <= probeBytesMax {
		return
	}
	if slices.ContainsFunc(later, func(next *raftpb.Message) bool {
		return next.GetType() == raftpb.MsgApp && next.GetTo() == m.GetTo() && next.GetIndex() <= m.GetIndex()
	}) {
		m.Entries = nil
		return
	}
	l.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == m.GetTo() && p.State == tracker.StateProbe {
			m.Entries = nil
		}
	})
}
