package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// EntriesAfter returns the entries of this member's log that follow an applied entry. They include all that the member
// has offered or acknowledged, and may not be committed. The caller must not modify them. ok is false if the log no
// longer continues from that entry, because it was truncated or is being replaced by a snapshot.
func (n *Node) EntriesAfter(index, term uint64) (entries []*raftpb.Entry, ok bool) {
	l := n.storage
	l.mu.Lock()
	defer l.mu.Unlock()
	if stored, err := l.term(index); err != nil || stored != term {
		return nil, false
	}
	return slices.Clip(l.entries[index-l.base.Index:]), true
}
