package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// ErrClosed is returned by a Log after Close.
var ErrClosed = errors.New("the raft log is closed")

// Log is an open Raft log. It is safe for concurrent use, but calls are serialized, so a sync
// blocks all other calls.
type Log struct {
	fs   vfs.FS
	dir  string
	opts Options
	md   Metadata

	mu       sync.Mutex
	err      error // the first failure, after which the Log does no more I/O
	lock     io.Closer
	segments []segmentInfo // ascending; the last is being written
	spares   []string
	group    group // reused
	// compressor is nil until Compress is called.
	compressor *compressor
	// wanted is signaled when a spare file is needed, and preparing is set while one is created.
	wanted    chan struct{}
	preparing bool

	tail
	file vfs.File // the last segment
	place
	version uint32 // of the last segment
	// size is that of the last segment, less what compression has saved in it. A segment therefore holds no more
	// entries than without compression, and a start takes no longer.
	size    int64
	durable int64 // everything before this offset is on the disk
	claimed int64 // highest offset that a header records as durable; that header may not be synced yet
	dataEnd int64 // end of the last group with records
}

// Create creates a new log in dir, creating the directory if necessary. The error matches
// fs.ErrExist if there already is a log and vfs.ErrLocked if another process has it open.
func Create(fsys vfs.FS, dir string, md Metadata, opts Options) (*Log, error) {
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create the raft log: %w", err)
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("create the raft log: %w", err)
	}
	l := &Log{fs: fsys, dir: dir, opts: opts.withDefaults(), md: md, lock: lock, wanted: make(chan struct{}, 1)}
	if err := l.create(); err != nil {
		return nil, fmt.Errorf("create the raft log in %s: %w", dir, errors.Join(err, lock.Close()))
	}
	return l, nil
}

// Exists reports whether dir holds a log. An interrupted Create does not count.
func Exists(fsys vfs.FS, dir string) bool {
	seqs, _, err := listSegments(fsys, dir)
	return err == nil && len(seqs) > 0
}

// Append writes entries and the hard state as one group. If sync is set, it makes them and all
// earlier data durable. It does not retain its arguments.
//
// Entries must be consecutive, and replace all existing entries at or above the first one's index.
// That index must be above the snapshot record and at most LastIndex+1. Otherwise Append fails
// without writing and the Log remains usable. hs may be nil or empty. With neither entries nor hard
// state, Append at most syncs earlier data.
func (l *Log) Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if err := l.checkEntries(entries); err != nil {
		return err
	}
	l.group.reset()
	for _, e := range entries {
		if err := l.group.addEntry(e); err != nil {
			return err
		}
	}
	hard := hardState{hs.GetTerm(), hs.GetVote(), hs.GetCommit()}
	if hard != (hardState{}) {
		if err := l.group.addMessage(recordHardState, hs); err != nil {
			return err
		}
	}
	if err := l.write(sync); err != nil {
		return err
	}
	for _, e := range entries {
		l.entry(e.GetIndex(), e.GetTerm())
	}
	if len(entries) > 0 {
		cur := &l.segments[len(l.segments)-1]
		cur.lastIndex = max(cur.lastIndex, entries[len(entries)-1].GetIndex())
	}
	if hard != (hardState{}) {
		l.hard = hard
	}
	return nil
}

func (l *Log) checkEntries(entries []*raftpb.Entry) error {
	for i, e := range entries {
		if i == 0 {
			if err := l.checkEntry(e.GetIndex()); err != nil {
				return fmt.Errorf("append to the raft log: %w", err)
			}
		} else if e.GetIndex() != entries[i-1].GetIndex()+1 {
			return fmt.Errorf("append to the raft log: entry %d after entry %d", e.GetIndex(), entries[i-1].GetIndex())
		}
	}
	return nil
}

// RecordSnapshot durably records that the database covers the log up to m.Index, so that Open returns
// only later entries. If the log ends before m.Index or has a different term there, all its entries
// are discarded. A record older than the current one is rejected, and the Log remains usable.
func (l *Log) RecordSnapshot(m SnapshotRecord) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if err := l.checkSnapshot(m); err != nil {
		return fmt.Errorf("record a snapshot in the raft log: %w", err)
	}
	reset, kind := l.conflicts(m), recordSnapshot
	if reset {
		kind = recordReset
	}
	l.group.reset()
	if err := l.group.addMessage(kind, m.message()); err != nil {
		return err
	}
	if err := l.write(true); err != nil {
		return err
	}
	if reset {
		capLastIndexes(l.segments, m.Index)
	}
	l.setSnapshot(m, reset)
	return nil
}

// Confirm writes a header that records the synced records as durable, so that a flipped bit in the last of
// them is detected as corruption instead of truncated as a torn tail. It does nothing if such a header
// already exists. It does not sync: the header is true whenever it reaches the disk.
func (l *Log) Confirm() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	return l.confirm()
}

func (l *Log) confirm() error {
	if l.confirmed() {
		return nil
	}
	if err := l.reserve(groupHeaderSize, false); err != nil {
		return err
	}
	if l.confirmed() { // by the header of a new segment
		return nil
	}
	l.group.reset()
	return l.put(false)
}

// confirmed reports whether a header records all synced records as durable.
func (l *Log) confirmed() bool { return l.claimed >= min(l.durable, l.dataEnd) }

// confirmDurably syncs all records, and then a header that records them as durable.
func (l *Log) confirmDurably() error {
	if err := l.sync(); err != nil {
		return err
	}
	if err := l.confirm(); err != nil {
		return err
	}
	return l.sync()
}

// write appends the group unless it is empty, and syncs if asked.
func (l *Log) write(sync bool) error {
	if l.group.count > 0 {
		need := l.group.size()
		compress := l.compressor != nil && !l.opts.Confidential() && l.compressor.encoder.Wants(int(need-groupHeaderSize))
		if compress {
			need = packedBound(&l.group)
		}
		if err := l.reserve(need, compress); err != nil {
			return err
		}
		if err := l.put(compress); err != nil {
			return err
		}
	}
	if sync {
		return l.sync()
	}
	return nil
}

// reserve starts a new segment if the last one cannot take a group of need bytes.
func (l *Log) reserve(need int64, compress bool) error {
	if l.end+need+sealSize > l.size || compress && l.version < versionCompressed {
		if err := l.rotate(need); err != nil {
			return l.fail("start a new segment of the raft log", err)
		}
	}
	return nil
}

// put writes the group at the end of the last segment.
func (l *Log) put(compress bool) (err error) {
	defer clear(l.group.splices)
	g := &l.group
	if compress {
		if g, err = l.compressor.pack(g); err != nil {
			return l.fail("compress for the raft log", err)
		}
		l.size -= max(0, l.group.size()-g.size())
	}
	chain := g.finish(kindData, l.place, l.durable)
	start := time.Now()
	if err := g.writeTo(l.file, l.end); err != nil {
		return l.fail("write the raft log", err)
	}
	if l.opts.ObserveWrite != nil {
		l.opts.ObserveWrite(int(g.size()), time.Since(start))
	}
	l.end, l.chain = l.end+g.size(), chain
	l.claimed = l.durable
	if g.count > 0 {
		l.dataEnd = l.end
	}
	l.wantSpare()
	return nil
}

// sync makes everything that was written durable, unless it already is.
func (l *Log) sync() error {
	if l.durable == l.end {
		return nil
	}
	start := time.Now()
	if err := l.file.Datasync(); err != nil {
		return l.fail("sync the raft log", err)
	}
	if l.opts.ObserveSync != nil {
		l.opts.ObserveSync(time.Since(start))
	}
	l.durable = l.end
	return nil
}

// fail records a failure permanently, because the contents of the disk are unknown afterwards.
func (l *Log) fail(what string, err error) error {
	l.err = fmt.Errorf("%s in %s: %w", what, l.dir, err)
	return l.err
}

// Compress compresses what is appended from now on. Releases before feature level 4 then refuse the log.
func (l *Log) Compress() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.compressor == nil {
		l.compressor = &compressor{}
	}
}

// LastIndex returns the index of the last entry, durable or not, or of the snapshot if no entry follows it.
func (l *Log) LastIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Close syncs and confirms the whole log, syncs the confirmation and releases the lock. After a failure it
// writes nothing and returns that failure. A second Close returns ErrClosed.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.err, ErrClosed) {
		return ErrClosed
	}
	err := l.err
	if err == nil {
		err = l.confirmDurably()
	}
	l.err = ErrClosed
	return errors.Join(err, l.file.Close(), l.lock.Close())
}
