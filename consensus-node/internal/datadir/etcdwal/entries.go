package etcdwal

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// run is a series of entries that follow each other in the files and in the log, and have one term.
type run struct {
	first, last, term uint64
	// position is the number of entry records that precede the first one in the files.
	position uint64
}

// Last returns the index and term of the last entry, or zeros if there is none.
func (l *Log) Last() (index, term uint64) {
	if len(l.runs) == 0 {
		return 0, 0
	}
	last := l.runs[len(l.runs)-1]
	return last.last, last.term
}

// FirstMissing returns the lowest index at or above from that no entry has. The log has a gap where
// the member received a snapshot.
func (l *Log) FirstMissing(from uint64) uint64 {
	for _, r := range l.runs {
		if r.first <= from && from <= r.last {
			from = r.last + 1
		}
	}
	return from
}

// entryTerm returns the term of the entry at index, and whether there is one.
func (l *Log) entryTerm(index uint64) (uint64, bool) {
	i := slices.IndexFunc(l.runs, func(r run) bool { return r.first <= index && index <= r.last })
	if i < 0 {
		return 0, false
	}
	return l.runs[i].term, true
}

// appendEntry records the next entry of the files, which overwrites those from its index on.
func (l *Log) appendEntry(index, term uint64) {
	l.truncate(index)
	position := l.entryRecords
	l.entryRecords++
	if len(l.runs) > 0 {
		if r := &l.runs[len(l.runs)-1]; r.last+1 == index && r.term == term && r.position+index-r.first == position {
			r.last = index
			return
		}
	}
	l.runs = append(l.runs, run{first: index, last: index, term: term, position: position})
}

// truncate drops the entries at or above index.
func (l *Log) truncate(index uint64) {
	for len(l.runs) > 0 && l.runs[len(l.runs)-1].first >= index {
		l.runs = l.runs[:len(l.runs)-1]
	}
	if last, _ := l.Last(); len(l.runs) > 0 && last >= index {
		l.runs[len(l.runs)-1].last = index - 1
	}
}

var errChanged = errors.New("the WAL has changed while it was being read")

// ForEach reads the files again, and calls visit with each entry at or above from, in ascending
// order. It omits those that a later leader overwrote. It returns the first error of visit unchanged.
func (l *Log) ForEach(from uint64, visit func(*raftpb.Entry) error) error {
	runs := slices.DeleteFunc(slices.Clone(l.runs), func(r run) bool { return r.last < from })
	if len(runs) == 0 {
		return nil
	}
	var records uint64
	var visitErr error
	err := readRecords(l.dir, func(r record) error {
		if r.kind != recordEntry || len(runs) == 0 {
			return nil
		}
		position, current := records, runs[0]
		records++
		index := current.first + position - current.position
		if position < current.position || index < from {
			return nil
		}
		if index == current.last {
			runs = runs[1:]
		}
		entry := &raftpb.Entry{}
		if proto.Unmarshal(r.payload, entry) != nil || entry.GetIndex() != index {
			return errChanged
		}
		visitErr = visit(entry)
		return visitErr
	})
	switch {
	case visitErr != nil:
		return visitErr
	case err == nil && len(runs) > 0:
		return errChanged
	}
	return err
}
