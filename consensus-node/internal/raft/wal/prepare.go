package wal

import (
	"errors"
	"path/filepath"
	"syscall"

	"github.com/holdfastdb/holdfast/services/base/await"
)

// Wanted returns a channel that is signaled when the current segment is half full and there is no
// spare file for the next. The caller should then call Prepare.
func (l *Log) Wanted() <-chan struct{} { return l.wanted }

// wantSpare signals Wanted if a spare file is needed. The caller must hold mu.
func (l *Log) wantSpare() {
	// l.size shrinks by what compression saves, so the whole segment is the measure of the rest.
	if l.size-l.end > l.segments[len(l.segments)-1].size/2 || l.preparing || len(l.spares) > 0 || l.opts.Spares < 1 {
		return
	}
	await.Notify(l.wanted)
}

// Prepare creates the next segment's file without blocking appends, so that its blocks are reserved
// and durable before a rotation needs them. It does nothing if there is a spare file or if segments
// are scaled down to fit the volume. Prepare must return before Close is called.
//
// A full disk is not an error here: a later Release may free space, and otherwise the rotation
// fails. Any other error is permanent, like that of a failed append.
func (l *Log) Prepare() error {
	scaled := l.affordableBytes() < l.opts.SegmentBytes
	l.mu.Lock()
	if l.err != nil || l.preparing || len(l.spares) > 0 || l.opts.Spares < 1 || scaled {
		defer l.mu.Unlock()
		return l.err
	}
	l.preparing = true
	l.mu.Unlock()

	name, err := l.prepare()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.preparing = false
	switch {
	case l.err != nil: // closed or failed meanwhile; the next Open reuses or removes the file
		return l.err
	case errors.Is(err, syscall.ENOSPC):
		return nil
	case err != nil:
		return l.fail("prepare a segment of the raft log", err)
	}
	l.spares = append(l.spares, name)
	return nil
}

// prepare creates a spare file whose name cannot collide with a segment's.
func (l *Log) prepare() (string, error) {
	temp, name := filepath.Join(l.dir, aheadName+tempSuffix), filepath.Join(l.dir, aheadName+spareSuffix)
	f, err := l.newFile(temp, l.opts.SegmentBytes)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return "", errors.Join(err, l.fs.Remove(temp))
	}
	if err := l.fs.Rename(temp, name); err != nil {
		return "", err
	}
	return name, l.fs.SyncDir(l.dir)
}

// aheadName is the base name of the file that Prepare creates.
const aheadName = "next"
