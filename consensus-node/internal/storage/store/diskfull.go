package store

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"
)

// A commit that finds the disk full is retried after retryPause, or after retryFactor times as long
// as the attempt took if that is longer: bbolt scans the whole file when it rolls a commit back.
const (
	retryPause  = 250 * time.Millisecond
	retryFactor = 4
)

// DiskFull reports whether a commit is waiting for disk space.
func (s *Store) DiskFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.diskFull != nil
}

// writeRetrying commits the pending changes g on top of the committed state b, and retries for as long as the
// disk is full, or until the Store is closed. Readers keep seeing g in memory meanwhile, and the Raft log
// holds it durably.
//
// Only a refused write is retried. It leaves the previous transaction intact and the retry writes
// every page again, whereas after a failed sync the content of the disk is unknown.
func (s *Store) writeRetrying(b *base, g *generation) (CommitTimes, checksums, error) {
	for {
		began := time.Now()
		times, sums, err := s.write(b, g)
		failed, ok := errors.AsType[*fs.PathError](err)
		if !ok || failed.Op != "write" || !errors.Is(err, syscall.ENOSPC) {
			s.setDiskFull(nil)
			return times, sums, err
		}
		s.setDiskFull(fmt.Errorf("%w: %w", ErrDiskFull, err))
		if !s.pause(max(retryPause, retryFactor*time.Since(began))) {
			return times, sums, err
		}
	}
}

func (s *Store) setDiskFull(err error) {
	s.mu.Lock()
	changed := (s.diskFull == nil) != (err == nil)
	s.diskFull = err
	if changed {
		s.broadcast()
	}
	s.mu.Unlock()
	if changed && err != nil {
		s.opts.Logger.Warn("database commits are waiting for disk space", "error", err)
	}
}

// pause waits for d and returns true, or returns false as soon as the Store is closing.
func (s *Store) pause(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		s.mu.Lock()
		closing, changed := s.closing, s.changed
		s.mu.Unlock()
		if closing {
			return false
		}
		select {
		case <-timer.C:
			return true
		case <-changed:
		}
	}
}
