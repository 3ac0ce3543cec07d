package store

import (
	"fmt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// Install replaces the database with the snapshot file at path, which must be complete and on the
// same file system. Pending changes are discarded, because the snapshot includes them. Existing
// Readers and DBSnapshots keep the old file until the last one is closed. Install must be called from
// the goroutine that calls Apply.
//
// An error before the rename leaves the Store and the file's content unchanged: ErrForeign, ErrFormat,
// ErrCorrupt, ErrInUse, ErrStale if the snapshot is not ahead of the applied index, ErrClosed, or
// an os error. A failure after the rename is fatal to the Store.
func (s *Store) Install(path string) error {
	if err := s.opts.Pins.Check(); err != nil {
		return fmt.Errorf("install snapshot: %w", err)
	}
	f, err := openFile(path, s.opts)
	if err != nil {
		return fmt.Errorf("install snapshot: %w", err)
	}
	f.path = s.path
	if err := s.install(path, f); err != nil {
		f.release()
		return fmt.Errorf("install snapshot: %w", err)
	}
	return nil
}

func (s *Store) install(path string, f *file) error {
	if err := f.knownDamage(); err != nil {
		return err
	}
	if err := syncFile(path); err != nil {
		return err
	}
	s.commitMu.Lock() // excludes commits, so s.frozen is nil
	defer s.commitMu.Unlock()
	if err := s.mayInstall(); err != nil {
		return err
	}
	b, last, err := adopt(f, s.Generation()+1)
	if err != nil {
		return err
	}
	if b.meta.Index <= s.applied { // only this goroutine modifies s.applied
		b.release()
		return fmt.Errorf("%w: index %d, applied %d", ErrStale, b.meta.Index, s.applied)
	}
	if err := s.moveIntoPlace(path); err != nil {
		b.release()
		return err
	}
	_ = removeMarkers(s.path) // they refer to the replaced file; the next Open reports a leftover
	s.replaceFile(b, last)
	s.opts.OnDurable(b.meta.Index)
	return nil
}

// moveIntoPlace durably renames the file at path over the database. A failure after the rename is fatal to the Store.
func (s *Store) moveIntoPlace(path string) error {
	if err := s.opts.Pins.Rename(path, s.path); err != nil {
		return err
	}
	s.step("renamed")
	err := syncDir(s.path)
	if err != nil {
		err = fmt.Errorf("sync directory of %s: %w", s.path, err)
		s.fail(err)
	}
	return err
}

func (s *Store) mayInstall() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil && s.closing {
		return ErrClosed
	}
	return s.err
}

// replaceFile publishes the read transaction b of a new file, whose highest revision is last, and discards pending
// changes.
func (s *Store) replaceFile(b *base, last mvcc.Revision) {
	s.mu.Lock()
	s.bytes.Add(-int64(s.cur.bytes))
	s.grows.Add(-int64(s.cur.grows))
	s.cur, s.done = newGeneration(0, 0), s.seq
	s.lastRev, s.applied = last, b.meta.Index
	old := s.base.Swap(b)
	s.publish()
	s.broadcast()
	s.mu.Unlock()
	old.release()
	old.file.release()
}
