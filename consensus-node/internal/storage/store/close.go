package store

import (
	"context"
	"errors"
	"fmt"
)

// Flush starts a commit immediately and waits until everything applied before the call is durable.
// It returns ctx's error, ErrClosed, ErrDiskFull or the Store's fatal error.
func (s *Store) Flush(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return ErrClosed
	}
	return s.flush(ctx)
}

func (s *Store) flush(ctx context.Context) error {
	target := s.seq
	s.urgent = max(s.urgent, target)
	s.wake()
	for s.done < target {
		if s.err != nil {
			return s.err
		}
		if s.diskFull != nil && !s.closing {
			return s.diskFull
		}
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
			s.mu.Lock()
		case <-ctx.Done():
			s.mu.Lock()
			return fmt.Errorf("flush: %w", ctx.Err())
		}
	}
	return s.err
}

// Close commits pending changes, waits for all Readers and DBSnapshots to be closed, and closes the
// file. Scans in progress fail with ErrClosed. If ctx is done first, Close returns its error and
// may be called again to keep waiting. The Store accepts no writes after the first call.
func (s *Store) Close(ctx context.Context) error { return s.CloseWithIndex(ctx, nil) }

// CloseWithIndex is Close, but also saves index, if not nil, so that the next Open of a large database need not
// read the revision bucket. It only logs a failure to write the index file.
func (s *Store) CloseWithIndex(ctx context.Context, index Index) error {
	s.mu.Lock()
	s.closing = true
	s.currentFile().ending.Store(true)
	s.broadcast()
	err := s.flush(ctx)
	unfinished := s.err == nil && s.done < s.seq
	s.mu.Unlock()
	if unfinished {
		return err // ctx is done
	}
	s.wake()
	<-s.stopped // everything is committed, or a commit failed
	select {
	case s.copying <- struct{}{}: // no Defragment is running, and a later one fails immediately
		<-s.copying
	case <-ctx.Done():
		return errors.Join(err, fmt.Errorf("close: a defragmentation is still running: %w", ctx.Err()))
	}
	if index != nil {
		err = errors.Join(err, s.saveIndex(ctx, index))
	}
	f := s.dropReferences()
	select {
	case <-f.closed:
	case <-ctx.Done():
		if f.refs.Load() > 0 {
			return errors.Join(err, fmt.Errorf("close: readers are still open: %w", ctx.Err()))
		}
		<-f.closed
	}
	return errors.Join(err, f.err)
}

// dropReferences prevents new Readers and releases the Store's own references. It is idempotent.
func (s *Store) dropReferences() *file {
	s.commitMu.Lock() // wait for an install in progress
	defer s.commitMu.Unlock()
	s.mu.Lock()
	open := s.view.Swap(nil) != nil
	s.mu.Unlock()
	b := s.base.Load()
	if open {
		b.release()
		b.file.release()
	}
	return b.file
}
