package raftnode

import (
	"slices"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
)

// memlog is the in-memory raft.Storage: the entries after the last snapshot record, and the
// metadata of a potential snapshot. The loop reads and truncates it, the append goroutine appends
// to it, and the apply goroutine updates the applied index. Entries are immutable, and elements of
// a returned slice are never overwritten, because truncation copies.
type memlog struct {
	mu        sync.Mutex
	base      wal.SnapshotRecord // the entry before the first
	entries   []*raftpb.Entry
	bytes     uint64 // total entryBytes of entries
	hardState *raftpb.HardState
	initial   *raftpb.ConfState
	applied   raftpb.SnapshotMetadata // metadata for a snapshot taken now
}

var _ raft.Storage = (*memlog)(nil)

// entryOverhead is an entry's memory use beyond its data: pointers, the boxed index and term, and
// the slice element.
const entryOverhead = 120

func entryBytes(e *raftpb.Entry) uint64 { return uint64(len(e.GetData())) + entryOverhead }

func newMemlog(c *Config) *memlog {
	l := &memlog{base: c.Snapshot, entries: c.Entries, initial: c.ConfState}
	for _, e := range c.Entries {
		l.bytes += entryBytes(e)
	}
	// The log's commit index may be older than the database's applied index.
	l.hardState = &raftpb.HardState{
		Term:   new(max(c.HardState.GetTerm(), c.Snapshot.Term)),
		Vote:   new(c.HardState.GetVote()),
		Commit: new(max(c.HardState.GetCommit(), c.Applied)),
	}
	if c.HardState.GetTerm() < c.Snapshot.Term {
		l.hardState.Vote = new(uint64(0)) // no vote was cast in a term that was never written
	}
	if c.Applied > 0 {
		term, _ := l.term(c.Applied)
		l.setApplied(c.Applied, term, c.ConfState)
	}
	return l
}

// InitialState implements raft.Storage.
func (l *memlog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hardState, l.initial, nil
}

// Entries implements raft.Storage.
func (l *memlog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case lo <= l.base.Index:
		return nil, raft.ErrCompacted
	case hi > l.last()+1 || lo >= hi:
		return nil, raft.ErrUnavailable
	}
	part := l.entries[lo-l.base.Index-1 : hi-l.base.Index-1]
	n, size := 0, uint64(0)
	for ; n < len(part); n++ {
		size += entryBytes(part[n])
		if n > 0 && size > maxSize {
			break
		}
	}
	return part[:n:n], nil
}

// Term implements raft.Storage.
func (l *memlog) Term(index uint64) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term(index)
}

func (l *memlog) term(index uint64) (uint64, error) {
	switch {
	case index < l.base.Index:
		return 0, raft.ErrCompacted
	case index > l.last():
		return 0, raft.ErrUnavailable
	case index == l.base.Index:
		return l.base.Term, nil
	}
	return l.entries[index-l.base.Index-1].GetTerm(), nil
}

// LastIndex implements raft.Storage.
func (l *memlog) LastIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last(), nil
}

func (l *memlog) last() uint64 { return l.base.Index + uint64(len(l.entries)) }

// FirstIndex implements raft.Storage.
func (l *memlog) FirstIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.base.Index + 1, nil
}

// Snapshot implements raft.Storage. It returns only the applied position; the data sent is a
// database snapshot opened later, with its own metadata. The log is never truncated beyond the
// database's durable index, so the log can continue from any such snapshot.
func (l *memlog) Snapshot() (*raftpb.Snapshot, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.applied.GetIndex() == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: l.applied.Index, Term: l.applied.Term, ConfState: l.applied.ConfState,
	}}, nil
}

func (l *memlog) setApplied(index, term uint64, cs *raftpb.ConfState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied.Index, l.applied.Term, l.applied.ConfState = &index, &term, cs
}

// append adds durable entries, replacing any at or above the first one's index. Entries at or below
// the snapshot record are skipped.
func (l *memlog) append(entries []*raftpb.Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(entries) > 0 && entries[0].GetIndex() <= l.base.Index {
		entries = entries[1:]
	}
	if len(entries) == 0 {
		return
	}
	if keep := entries[0].GetIndex() - l.base.Index - 1; keep < uint64(len(l.entries)) {
		for _, e := range l.entries[keep:] {
			l.bytes -= entryBytes(e)
		}
		l.entries = l.entries[:keep:keep]
	}
	for _, e := range entries {
		l.bytes += entryBytes(e)
	}
	l.entries = append(l.entries, entries...)
}

// reset empties the log and makes it start after m.
func (l *memlog) reset(m wal.SnapshotRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base, l.entries, l.bytes = m, nil, 0
}

// cut drops the entries up to index, which must be applied, and returns the snapshot record that
// replaces them.
func (l *memlog) cut(index uint64) wal.SnapshotRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.base.Index || index > l.last() {
		return l.base
	}
	n := index - l.base.Index
	term := l.entries[n-1].GetTerm()
	for _, e := range l.entries[:n] {
		l.bytes -= entryBytes(e)
	}
	// Copy to a new array, so that the dropped entries can be garbage collected.
	l.entries = append(make([]*raftpb.Entry, 0, 2*(uint64(len(l.entries))-n)), l.entries[n:]...)
	l.base = wal.SnapshotRecord{Index: index, Term: term}
	return l.base
}

// extent returns the index before the first entry, the last index, and the bytes held.
func (l *memlog) extent() (base, last, bytes uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.base.Index, l.last(), l.bytes
}

// above returns the smallest index whose following entries take at most limit bytes. No entry counts for more
// than half of that, so that a member that is still receiving one large entry does not need a snapshot.
func (l *memlog) above(limit uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	size := uint64(0)
	for i, e := range slices.Backward(l.entries) {
		if size += min(entryBytes(e), limit/2); size > limit {
			return l.base.Index + uint64(i) + 1
		}
	}
	return l.base.Index
}

// exceeds reports whether the entries up to index take more than limit bytes.
func (l *memlog) exceeds(index, limit uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes <= limit || index <= l.base.Index {
		return false
	}
	size := uint64(0)
	for _, e := range l.entries[:min(index, l.last())-l.base.Index] {
		if size += entryBytes(e); size > limit {
			return true
		}
	}
	return false
}
