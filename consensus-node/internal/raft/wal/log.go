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
	claimed int64 // highest offset that a synced header records as durable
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
	if err := l.write(sync, false); err != nil {
		return err
	}
	for _, e := range entries {
		l.entry(e.GetIndex(), e.GetTerm())
	}
	if n := len(entries); n > 0 {
		cur := &l.segments[len(l.segments)-1]
		cur.lastIndex = max(cur.lastIndex, entries[n-1].GetIndex())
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
	if err := l.write(true, false); err != nil {
		return err
	}
	if reset {
		capLastIndexes(l.segments, m.Index)
	}
	l.setSnapshot(m, reset)
	return nil
}

// Confirm syncs the log and then writes and syncs a header that records the log as durable, so that a flipped
// bit in the last write is detected as corruption instead of truncated as a torn tail. It does nothing if
// such a header already exists.
func (l *Log) Confirm() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	return l.confirm()
}

func (l *Log) confirm() error {
	if l.durable < l.end {
		if err := l.sync(); err != nil {
			return err
		}
	}
	if l.claimed >= l.dataEnd {
		return nil
	}
	l.group.reset()
	return l.write(true, true)
}

// write appends the group, rotating first if necessary, and syncs if asked. An empty group
// is written only if confirm is set, to record in its header that the earlier data is durable.
func (l *Log) write(sync, confirm bool) error {
	if l.group.count > 0 || confirm {
		need := l.group.size()
		compress := l.compressor != nil && !l.opts.Confidential() && l.compressor.encoder.Wants(int(need-groupHeaderSize))
		if compress {
			need = packedBound(&l.group)
		}
		if l.end+need+sealSize > l.size || compress && l.version < versionCompressed {
			if err := l.rotate(need); err != nil {
				return l.fail("start a new segment of the raft log", err)
			}
			// The new segment's header records everything before it as durable.
		}
		if !confirm || l.claimed < l.dataEnd {
			if err := l.put(compress); err != nil {
				return err
			}
		}
	}
	if sync && l.durable < l.end {
		return l.sync()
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
	if g.count > 0 {
		l.dataEnd = l.end
	}
	l.wantSpare()
	return nil
}

func (l *Log) sync() error {
	start := time.Now()
	if err := l.file.Datasync(); err != nil {
		return l.fail("sync the raft log", err)
	}
	if l.opts.ObserveSync != nil {
		l.opts.ObserveSync(time.Since(start))
	}
	// The newly synced group headers record the old l.durable as the durable offset.
	l.claimed, l.durable = max(l.claimed, l.durable), l.end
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

// Close syncs the log as Confirm does and releases the lock. After a failure it skips the sync and returns
// that failure. A second Close returns ErrClosed.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.err, ErrClosed) {
		return ErrClosed
	}
	err := l.err
	if err == nil {
		err = l.confirm()
	}
	l.err = ErrClosed
	return errors.Join(err, l.file.Close(), l.lock.Close())
}
