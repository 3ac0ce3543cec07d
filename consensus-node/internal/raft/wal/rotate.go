package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// create removes the leftovers of an interrupted Create and starts the first segment.
func (l *Log) create() error {
	seqs, others, err := listSegments(l.fs, l.dir)
	if err != nil {
		return err
	}
	if len(seqs) > 0 {
		return fmt.Errorf("a log already exists: %w", fs.ErrExist)
	}
	if err := l.adopt(others); err != nil {
		return err
	}
	return l.startSegment(segmentHeader{md: l.md, seq: 1}, 0)
}

// rotate ends the current segment and starts one that can hold a group of need bytes. The old segment's seal
// (its end marker) is written last, so that it marks only synced data as durable and a seal without a
// successor proves that a file was lost.
func (l *Log) rotate(need int64) error {
	if err := l.sync(); err != nil {
		return err
	}
	old, at := l.file, l.place
	if err := l.startSegment(segmentHeader{md: l.md, seq: l.seq + 1, prevEnd: l.end, prevChain: l.chain}, need); err != nil {
		return err
	}
	return errors.Join(writeSeal(old, at), old.Close())
}

// writeSeal writes and syncs the seal of a segment, which must be fully durable.
func writeSeal(f vfs.File, at place) error {
	var seal group
	seal.buf = make([]byte, groupHeaderSize)
	seal.finish(kindSeal, at, at.end)
	if _, err := f.WriteAt(seal.buf, at.end); err != nil {
		return err
	}
	return f.Datasync()
}

// startSegment creates a segment with its opening group under a temporary name, makes it durable,
// renames it and makes it the current segment.
func (l *Log) startSegment(h segmentHeader, need int64) error {
	h.salt, h.version = l.opts.Salt(), versionPlain
	if l.compressor != nil {
		h.version, l.compressor.inFrame = versionCompressed, false
	}
	var opening group
	opening.reset()
	if err := opening.addState(&l.tail); err != nil {
		return err
	}
	h.openingEnd = headerSize + opening.size()
	h.size = max(l.nextSegmentBytes(), align(h.openingEnd+need+sealSize))
	if h.size > maxSegmentBytes {
		return fmt.Errorf("segment of %d bytes is too large", h.size)
	}
	start := make([]byte, headerSize, h.openingEnd)
	at := place{seq: h.seq, salt: h.salt, end: headerSize, chain: h.encode(start)}
	at.chain = opening.finish(kindData, at, headerSize)
	at.end = h.openingEnd

	f, temp, err := l.takeFile(h.size)
	if err != nil {
		return err
	}
	err = l.nameSegment(f, temp, append(start, opening.buf...), h.seq)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	// Reopen the file so that later errors show its final name.
	if f, err = l.fs.Open(path(l.dir, h.seq)); err != nil {
		return err
	}
	l.file, l.place, l.size, l.version = f, at, h.size, h.version
	l.durable, l.claimed, l.dataEnd = at.end, at.end, at.end
	l.segments = append(l.segments, segmentInfo{seq: h.seq, size: h.size})
	return nil
}

// nameSegment writes and syncs the start of a segment, and only then gives the file its final name.
func (l *Log) nameSegment(f vfs.File, temp string, start []byte, seq uint64) error {
	if _, err := f.WriteAt(start, 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := l.fs.Rename(temp, path(l.dir, seq)); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// takeFile returns a spare or new file of size bytes for the next segment, and its current name.
func (l *Log) takeFile(size int64) (vfs.File, string, error) {
	if n := len(l.spares); n > 0 && size == l.opts.SegmentBytes {
		name := l.spares[n-1]
		l.spares = l.spares[:n-1]
		f, err := l.fs.Open(name)
		return f, name, err
	}
	name := filepath.Join(l.dir, segmentName(l.seq+1)+tempSuffix)
	f, err := l.newFile(name, size)
	return f, name, err
}

// newFile creates a file and preallocates size bytes.
func (l *Log) newFile(name string, size int64) (vfs.File, error) {
	f, err := l.fs.Create(name)
	if err != nil {
		return nil, err
	}
	if err := f.Preallocate(size); err != nil {
		// Do not leave an unusable file occupying a full disk.
		return nil, errors.Join(err, f.Close(), l.fs.Remove(name))
	}
	return f, nil
}

// Release removes or recycles the segments whose entries are all at or below index. It never goes
// beyond the snapshot record and always keeps the current segment.
func (l *Log) Release(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	index = min(index, l.snapshot.Index)
	for len(l.segments) > 1 && l.segments[0].lastIndex <= index {
		if err := l.drop(l.segments[0]); err != nil {
			return l.fail("release a segment of the raft log", err)
		}
		l.segments = l.segments[1:]
	}
	return nil
}

// drop renames a segment to a spare file, for reuse, or removes it. It syncs the directory each time, so that
// a crash cannot leave a gap between segments.
func (l *Log) drop(info segmentInfo) error {
	name := path(l.dir, info.seq)
	if len(l.spares) < l.opts.Spares && !l.preparing && info.size == l.opts.SegmentBytes {
		spare := strings.TrimSuffix(name, segmentSuffix) + spareSuffix
		if err := l.fs.Rename(name, spare); err != nil {
			return err
		}
		l.spares = append(l.spares, spare)
	} else if err := l.fs.Remove(name); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// adopt keeps the reusable spare files and removes the other spare and temporary files. It ignores
// all other names.
func (l *Log) adopt(names []string) error {
	for _, base := range names {
		name := filepath.Join(l.dir, base)
		switch filepath.Ext(base) {
		case spareSuffix:
			size, err := fileSize(l.fs, name)
			if err != nil {
				return err
			}
			if size == l.opts.SegmentBytes && len(l.spares) < l.opts.Spares {
				l.spares = append(l.spares, name)
				continue
			}
		case tempSuffix:
		default:
			continue
		}
		if err := l.fs.Remove(name); err != nil {
			return err
		}
	}
	return nil
}

func fileSize(fsys vfs.FS, name string) (int64, error) {
	f, err := fsys.OpenReadOnly(name)
	if err != nil {
		return 0, err
	}
	size, err := f.Size()
	return size, errors.Join(err, f.Close())
}
