package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// State is the content of a log, used to start Raft.
type State struct {
	Metadata Metadata
	// Snapshot is the last snapshot record; its index is 0 if there is none.
	Snapshot SnapshotRecord
	// Entries holds all entries after Snapshot.Index, without gaps.
	Entries []*raftpb.Entry
	// HardState is never nil. If an installed snapshot was recorded but its hard state was not, the
	// term and commit index are raised to the snapshot's, because Raft cannot start with either
	// behind its log.
	HardState *raftpb.HardState
}

// Open opens the log in dir, truncates a torn tail, and returns the log's content after making it
// durable. The error matches fs.ErrNotExist if there is no log and vfs.ErrLocked if another process
// has it open. It may also be ErrVersion, a *DamageError or an I/O error.
func Open(fsys vfs.FS, dir string, opts Options) (*Log, *State, error) {
	// Check first, because Lock creates a file.
	if seqs, _, err := listSegments(fsys, dir); err != nil {
		return nil, nil, fmt.Errorf("open the raft log: %w", err)
	} else if len(seqs) == 0 {
		return nil, nil, errNoLog(dir)
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, nil, fmt.Errorf("open the raft log: %w", err)
	}
	s := &scan{fs: fsys, dir: dir}
	if err := s.run(); err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	l := &Log{
		fs: fsys, dir: dir, opts: opts.withDefaults(), md: s.cur.md, lock: lock, segments: s.infos, tail: s.tail,
		wanted: make(chan struct{}, 1),
	}
	if err := l.resume(s); err != nil {
		return nil, nil, fmt.Errorf("open the raft log in %s: %w", dir, errors.Join(err, lock.Close()))
	}
	return l, s.state(), nil
}

// ReadMetadata returns the owner of the log in dir from its first header, without a lock. The error matches
// fs.ErrNotExist if there is no log.
func ReadMetadata(fsys vfs.FS, dir string) (Metadata, error) {
	seqs, _, err := listSegments(fsys, dir)
	if err != nil || len(seqs) == 0 {
		return Metadata{}, cmp.Or(err, errNoLog(dir))
	}
	first, err := (&scan{fs: fsys, dir: dir}).header(seqs[0], nil)
	if err != nil {
		return Metadata{}, err
	}
	return first.md, nil
}

func errNoLog(dir string) error { return fmt.Errorf("no raft log in %s: %w", dir, fs.ErrNotExist) }

func (s *scan) state() *State {
	hard := s.hard
	if hard.term < s.snapshot.Term {
		hard.term, hard.vote = s.snapshot.Term, 0 // no vote was cast in a term that was never written
	}
	hard.commit = max(hard.commit, s.snapshot.Index)
	return &State{Metadata: s.cur.md, Snapshot: s.snapshot, Entries: s.entries, HardState: hard.message()}
}

// resume repairs the effects of a crash and makes everything that was read durable.
func (l *Log) resume(s *scan) error {
	if err := l.adopt(s.others); err != nil {
		return err
	}
	// The last segment's name may not be durable yet. It must be before its predecessor is sealed.
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	if s.prev != nil && s.cur.off == s.cur.openingEnd {
		if err := l.sealPrevious(s.prev); err != nil {
			return err
		}
	}
	f, err := l.fs.Open(s.cur.path)
	if err != nil {
		return err
	}
	if err := repairTail(f, s); err != nil {
		return errors.Join(err, f.Close())
	}
	cur := s.cur
	l.file, l.size, l.version = f, cur.size-cur.saved, cur.version
	l.place = place{seq: cur.seq, salt: cur.salt, end: cur.off, chain: cur.chain}
	l.durable, l.claimed, l.dataEnd = cur.off, s.claimed, s.dataEnd
	return nil
}

// sealPrevious rewrites the previous segment's seal (its end marker), the last step of a rotation that may
// have been interrupted. Even a seal that was read back may exist only in the page cache. It is known to be
// durable only once a group has been appended to the new segment.
func (l *Log) sealPrevious(seg *segment) error {
	f, err := l.fs.Open(seg.path)
	if err != nil {
		return err
	}
	err = writeSeal(f, place{seq: seg.seq, salt: seg.salt, end: seg.off, chain: seg.chain})
	return errors.Join(err, f.Close())
}

// repairTail rewrites the data after the highest offset that a header records as durable, which a failed sync
// may have left only in the page cache. It then zeroes the remainder of the segment, so that records from the
// torn tail can never be read as following new ones.
func repairTail(f vfs.File, s *scan) error {
	data, end := s.cur.data, s.cur.off
	if s.claimed < end {
		if _, err := f.WriteAt(data[s.claimed:end], s.claimed); err != nil {
			return err
		}
	}
	const step = 1 << 20
	zeros := make([]byte, min(step, int64(len(data))-end))
	for off := end; off < int64(len(data)); off += step {
		part := data[off:min(off+step, int64(len(data)))]
		if !bytes.Equal(part, zeros[:len(part)]) {
			if _, err := f.WriteAt(zeros[:len(part)], off); err != nil {
				return err
			}
		}
	}
	return f.Datasync()
}
