package wal

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// ReplacedSuffix is added to the names of the segments that Rebuild has replaced. No program reads or deletes them.
const ReplacedSuffix = ".replaced"

// Salvaged is the part of a log that continues a database. Its Snapshot is the database's position.
type Salvaged struct {
	State
	// Incomplete means that the log has later records, which are damaged or follow a gap.
	Incomplete bool
}

// Salvage returns the intact entries that continue a database, which has applied the log up to the given position.
// Unlike Open, it accepts a log that is damaged or does not match the database, as in a copy whose files were read at
// different times. Such a log may have forgotten votes and acknowledged entries, so it is only fit for a new cluster.
//
// It modifies nothing and takes no lock. The error matches fs.ErrNotExist if there is no log. It may also be
// ErrVersion, an I/O error, or a *DamageError if no segment has an intact header or they belong to different logs.
func Salvage(fsys vfs.FS, dir string, database SnapshotRecord) (*Salvaged, error) {
	seqs, _, err := listSegments(fsys, dir)
	if err != nil || len(seqs) == 0 {
		return nil, cmp.Or(err, errNoLog(dir))
	}
	s := &salvage{Snapshot: database}
	var prev *segment
	var damage error
	for _, seq := range seqs {
		reader := &scan{fs: fsys, dir: dir, visit: s.add, infos: []segmentInfo{{seq: seq}}}
		seg, err := reader.header(seq, nil)
		if _, damaged := errors.AsType[*DamageError](err); damaged {
			damage, s.torn = err, true
			continue
		} else if err != nil {
			return nil, err
		}
		if prev != nil && seg.md != prev.md {
			return nil, reader.damage(seg.path, 0, "the segment belongs to another log")
		}
		if prev != nil && (seg.prevEnd != prev.off || seg.prevChain != prev.chain) {
			s.afterGap, s.diverged = true, false
		}
		if s.torn, err = reader.intactPart(seg); err != nil {
			return nil, err
		}
		seg.data, prev = nil, seg
	}
	if prev == nil {
		return nil, damage
	}
	last := database.Index + uint64(len(s.Entries))
	if s.hard.term < database.Term {
		s.hard.term, s.hard.vote = database.Term, 0
	}
	s.hard.commit = min(max(s.hard.commit, database.Index), last)
	s.Metadata, s.HardState = prev.md, s.hard.message()
	return &Salvaged{State: s.State, Incomplete: s.torn || s.reached > last}, nil
}

// intactPart visits the records of one segment up to its seal or its first flaw, and leaves seg there. torn means that
// the flaw is not the end of what was durable.
func (s *scan) intactPart(seg *segment) (torn bool, err error) {
	if seg.data, _, err = readFile(s.fs, seg.path, nil, seg.size); err != nil {
		return false, err
	}
	defer s.decoder.Restart()
	for {
		before := *seg
		h, records, flaw := seg.next()
		switch {
		case flaw != nil:
			return seg.claimed(seg.off) > seg.off, nil
		case h.kind == kindSeal:
			*seg = before
			return false, nil
		}
		if err := s.apply(seg, h, records); err != nil {
			return false, err
		}
	}
}

// salvage collects the entries that continue the database at State.Snapshot.
type salvage struct {
	State
	hard hardState
	// reached is the index of the last entry or snapshot that was read, whether or not it could be used.
	reached uint64
	// diverged is set while the log has another entry than the database at the database's index.
	diverged bool
	// afterGap is set if records are missing since the last of Entries. They may have replaced some of those.
	afterGap bool
	// torn is set if durable records are missing at the end of the last segment that was read.
	torn bool
}

func (s *salvage) add(r Record) error {
	switch r.Kind {
	case RecordHardState:
		s.hard = hardState{r.HardState.GetTerm(), r.HardState.GetVote(), r.HardState.GetCommit()}
	case RecordKindSnapshot:
		s.reached = max(s.reached, r.Snapshot.Index)
		if r.Reset {
			s.replaceFrom(r.Snapshot.Index, r.Snapshot.Term)
		}
	case RecordEntry:
		index, term := r.Entry.GetIndex(), r.Entry.GetTerm()
		s.reached = index
		if s.afterGap && index > s.Snapshot.Index+1 {
			return nil
		}
		s.afterGap = false
		s.replaceFrom(index, term)
		if index == s.Snapshot.Index+uint64(len(s.Entries))+1 && term >= s.Snapshot.Term && !s.diverged {
			s.Entries = append(s.Entries, r.Entry)
		}
	default:
	}
	return nil
}

// replaceFrom drops the entries from index on, where the log now has the given term.
func (s *salvage) replaceFrom(index, term uint64) {
	if index <= s.Snapshot.Index {
		s.Entries, s.diverged = nil, index == s.Snapshot.Index && term != s.Snapshot.Term
	} else if kept := index - s.Snapshot.Index - 1; kept < uint64(len(s.Entries)) {
		s.Entries = s.Entries[:kept]
	}
}

// Rebuild replaces the log in dir, which must not be open, with one that has the state from Salvage. The old segments
// stay, with ReplacedSuffix. After an interruption, Open reports damage, and Salvage returns the same entries again.
func Rebuild(fsys vfs.FS, dir string, state *State, opts Options) error {
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return fmt.Errorf("rebuild the raft log: %w", err)
	}
	l := &Log{fs: fsys, dir: dir, opts: opts.withDefaults(), md: state.Metadata, lock: lock}
	l.setSnapshot(state.Snapshot, true)
	hard := state.HardState
	l.hard = hardState{hard.GetTerm(), hard.GetVote(), state.Snapshot.Index}
	old, others, err := listSegments(fsys, dir)
	if err == nil && len(old) == 0 {
		err = errNoLog(dir)
	}
	if err == nil {
		err = l.adopt(others)
	}
	if err == nil { // the skipped number keeps the log invalid until the last old segment is renamed
		err = l.startSegment(segmentHeader{md: l.md, seq: old[len(old)-1] + 2}, 0)
	}
	if err != nil {
		return fmt.Errorf("rebuild the raft log in %s: %w", dir, errors.Join(err, lock.Close()))
	}
	err = l.Append(state.Entries, hard, true)
	for _, seq := range old {
		if err == nil {
			err = errors.Join(fsys.Rename(path(dir, seq), path(dir, seq)+ReplacedSuffix), fsys.SyncDir(dir))
		}
	}
	return errors.Join(err, l.Close())
}
