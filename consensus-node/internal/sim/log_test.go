package sim

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
)

// memberLog is the log with its crash points, and remembers what was written and synced.
type memberLog struct {
	m                  *machine
	log                *wal.Log
	term, vote, commit uint64 // as last written
	// terms has the term of each entry, beginning with the one at the index of the last snapshot record.
	snapshot uint64
	terms    []uint64
	// withheld is a snapshot record that the mutation installBeforeRecord has yet to write.
	withheld *wal.SnapshotRecord
}

// hard is a hard state, and the last index of the log.
type hard struct{ term, vote, commit, last uint64 }

func (l *memberLog) opened(s *wal.State) {
	l.term, l.vote, l.commit = s.HardState.GetTerm(), s.HardState.GetVote(), s.HardState.GetCommit()
	l.snapshot, l.terms = s.Snapshot.Index, []uint64{s.Snapshot.Term}
	l.m.w.check.writes(l.m, s.Entries, l.term)
	l.synced()
}

func (l *memberLog) lastIndex() uint64 { return l.snapshot + uint64(len(l.terms)) - 1 }

// termAt returns the term of an entry, or 0 if the log lacks it.
func (l *memberLog) termAt(index uint64) uint64 {
	if index < l.snapshot || index > l.lastIndex() {
		return 0
	}
	return l.terms[index-l.snapshot]
}

func (l *memberLog) synced() {
	l.m.w.check.durable(l.m, hard{l.term, l.vote, l.commit, l.log.LastIndex()})
}

// Append implements raftnode.Log.
func (l *memberLog) Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error {
	m := l.m
	if err := m.point(); err != nil {
		return err
	}
	m.w.note(m, evAppend, l.log.LastIndex(), hs.GetCommit(), boolNumber(sync))
	if hs.GetCommit() != 0 && hs.GetCommit() < l.commit {
		m.w.fail("member %d: the commit index falls from %d to %d", m.id, l.commit, hs.GetCommit())
	}
	m.w.check.writes(m, entries, max(l.term, hs.GetTerm()))
	if m.w.mutation == rewrittenEntries {
		m.w.check.writes(m, entries, max(l.term, hs.GetTerm()))
	}
	really := sync && m.w.mutation != answerBeforeSync && (m.w.mutation != voteBeforeSync || len(entries) > 0)
	if err := l.log.Append(entries, hs, really); err != nil {
		return err
	}
	if !raft.IsEmptyHardState(hs) {
		l.term, l.vote, l.commit = hs.GetTerm(), hs.GetVote(), hs.GetCommit()
	}
	if really {
		l.synced()
	}
	m.quiet, m.confirmed = m.w.now, false
	return m.point()
}

// RecordSnapshot implements raftnode.Log.
func (l *memberLog) RecordSnapshot(s wal.SnapshotRecord) error {
	if l.m.w.mutation == installBeforeRecord {
		l.withheld = &s
		return nil
	}
	return l.record(s)
}

func (l *memberLog) record(s wal.SnapshotRecord) error {
	if err := l.m.point(); err != nil {
		return err
	}
	l.m.w.note(l.m, evSnapshotRecord, s.Index, s.Term, 0)
	if err := l.log.RecordSnapshot(s); err != nil {
		return err
	}
	if l.termAt(s.Index) == s.Term {
		l.terms = l.terms[s.Index-l.snapshot:]
	} else {
		l.terms = []uint64{s.Term}
	}
	l.snapshot = s.Index
	l.synced()
	l.m.quiet, l.m.confirmed = l.m.w.now, false
	return l.m.point()
}

// Release implements raftnode.Log.
func (l *memberLog) Release(index uint64) error {
	if err := l.m.point(); err != nil {
		return err
	}
	if s := l.withheld; s != nil {
		l.withheld = nil
		if err := l.record(*s); err != nil {
			return err
		}
	}
	return l.log.Release(index)
}

// Confirm implements raftnode.Log.
func (l *memberLog) Confirm() error { return l.log.Confirm() }
