package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// probeBytesMax limits the entries of an append that probes where a follower's log ends.
const probeBytesMax = 32 << 10

// trimProbe removes the entries from m if it is a large probe. Raft repeats a probe after each heartbeat response until
// it is answered, so a thin link would carry the same megabyte several times. Raft does not count a probe's
// entries as sent, and starts to replicate when an empty one is accepted.
func (l *loop) trimProbe(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgApp || storedBytes(m.GetEntries()) <= probeBytesMax {
		return
	}
	l.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == m.GetTo() && p.State == tracker.StateProbe {
			m.Entries = nil
		}
	})
}
