package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/base/await"
)

// Store is an open database. Apply and Install must be called from one goroutine at a time. All
// other methods are safe for concurrent use.
type Store struct {
	path string
	opts Options

	view atomic.Pointer[view] // nil once closed
	// base is the latest committed state. It is replaced while holding both commitMu and mu. After Close its
	// transaction has ended, but its statistics stay valid.
	base atomic.Pointer[base]

	commitSlot atomic.Int64 // see CommitSlot
	bytes      atomic.Int64 // size of uncommitted changes in memory
	grows      atomic.Int64 // their estimated size in the database

	encoderSize atomic.Int64
	shrinkage   atomic.Uint64 // a float64; see observeShrinkage

	// Owned by the goroutine that calls Apply and Install.
	lastRev mvcc.Revision

	// commitMu is held during a commit, an install and the final phase of a defragmentation.
	commitMu sync.Mutex
	notes    *notes // changes committed during a defragmentation; otherwise nil

	// copying holds a token while a Defragment is running.
	copying chan struct{}
	// verifying is held by VerifyIfSmall.
	verifying sync.Mutex
	// onStep is a test hook called after each step of a Defragment, and after the rename of an Install.
	onStep func(step string)

	// mu guards the fields below. It is held briefly, never across I/O.
	mu       sync.Mutex
	frozen   *generation // changes being committed; nil between commits
	cur      *generation
	applied  uint64
	seq      uint64 // batches applied
	done     uint64 // batches committed
	urgent   uint64 // commit up to this batch at once
	closing  bool
	err      error         // fatal error
	diskFull error         // why the current commit is being retried, nil if it is not
	changed  chan struct{} // closed and replaced when done, closing, err or diskFull changes

	kick    chan struct{} // wakes the committer
	stopped chan struct{} // closed when the committer exits
}

// Open opens the database at path, creating it if needed. The caller must close it. Open returns
// ErrInUse, ErrForeign, ErrFormat, ErrCorrupt or an os error, wrapped with the path. On error the
// database's content is unchanged.
//
// A well-formed database that does not match its checksum is opened, and Damage reports it.
func Open(path string, opts Options) (*Store, error) {
	opts = opts.withDefaults()
	// A relative path would break if the working directory changed.
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	f, err := openFile(path, opts)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = createFile(path, opts)
	}
	if err != nil {
		return nil, err
	}
	s := &Store{
		path: path, opts: opts, cur: newGeneration(0, 0),
		changed: make(chan struct{}), kick: make(chan struct{}, 1), stopped: make(chan struct{}),
		copying: make(chan struct{}, 1),
	}
	err = errors.Join(removeStale(path+copySuffix), removeStale(path+indexSuffix), removeStale(path+cloneSuffix))
	if err != nil {
		f.release()
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	if err := s.start(f); err != nil {
		f.release()
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	go s.run()
	return s, nil
}

// start makes f the Store's file.
func (s *Store) start(f *file) error {
	b, last, err := adopt(f, 1)
	if err != nil {
		return err
	}
	if f.knownDamage() == nil {
		if err = b.searchLostAtStart(); err == nil {
			err = removeMarkers(s.path)
		}
	}
	if err != nil {
		b.release()
		return err
	}
	s.base.Store(b)
	s.lastRev, s.applied = last, b.meta.Index
	s.publish()
	return nil
}

// adopt begins the read transaction (base) that Readers of the newly opened file f will share, and returns it
// with the highest stored revision.
func adopt(f *file, generation uint64) (b *base, last mvcc.Revision, err error) {
	// Run an empty write transaction, because bbolt updates its free page count only at the end of one.
	tx, err := f.db.Begin(true)
	if err != nil {
		return nil, last, err
	}
	if err := tx.Rollback(); err != nil {
		return nil, last, err
	}
	if b, err = openBase(f, generation); err != nil {
		return nil, last, err
	}
	b.seal = f.opened.seal
	b.index.Store(f.opened.index)
	f.opened.index = nil
	if last, err = b.last(); err != nil {
		b.release()
		return nil, last, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return b, last, nil
}

// publish makes the current state visible to new Readers. The caller holds mu.
func (s *Store) publish() {
	v := &view{base: s.base.Load(), cur: s.cur.segment, index: s.applied}
	if s.frozen != nil {
		v.frozen = s.frozen.segment
	}
	s.view.Store(v)
}

// broadcast wakes all goroutines waiting on changed. The caller holds mu.
func (s *Store) broadcast() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Apply makes a batch visible to Readers opened after it returns, and queues it for commit. It blocks while
// the uncommitted changes reach MaxPendingBytes, except for a limited amount of small batches. It returns
// ErrBatch for an invalid batch, none of which is applied, or ErrClosed or the Store's fatal error.
func (s *Store) Apply(b Batch) error {
	// Reading applied needs no lock here: only this goroutine changes it.
	if err := checkBatch(&b, s.applied, s.lastRev); err != nil {
		return err
	}
	encoded := encodeWrites(&b)
	memory, stored := weigh(&b, encoded)

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.waitForCapacity(memory); err != nil {
		return err
	}
	g := s.cur
	if s.Pressure() >= 1 {
		g.spare += memory
	}
	first, quiet := g.seq == 0, s.quiet(g)
	s.seq++
	g.seq, s.applied = s.seq, b.Index
	g.add(&b, encoded)
	g.bytes, g.grows = g.bytes+memory, g.grows+stored
	s.bytes.Add(int64(memory))
	s.grows.Add(int64(stored))
	if n := len(b.Writes); n > 0 {
		s.lastRev = b.Writes[n-1].Rev
	}
	s.publish()
	rescheduled := first || quiet && !s.quiet(g)
	if rescheduled {
		g.since = time.Now()
	}
	if rescheduled || s.full(g) {
		s.wake()
	}
	return nil
}

// When MaxPendingBytes is reached, Apply still accepts batches smaller than 1/smallShare of it, up
// to a total of 1/spareShare of it. A large deletion can exhaust the limit for seconds. Lease
// entries must not wait that long, even behind an entry with many puts, and later reads would wait
// with them.
const (
	smallShare = 64
	spareShare = 4
)

// waitForCapacity waits until a batch of the given size can be accepted. It releases mu while waiting.
func (s *Store) waitForCapacity(bytes int) error {
	for {
		switch {
		case s.err != nil:
			return s.err
		case s.closing:
			return ErrClosed
		case s.Pressure() < 1, bytes < s.opts.MaxPendingBytes/smallShare && s.cur.spare < s.opts.MaxPendingBytes/spareShare:
			return nil
		}
		changed := s.changed
		s.wake()
		s.mu.Unlock()
		<-changed
		s.mu.Lock()
	}
}

func (s *Store) wake() { await.Notify(s.kick) }

// Durable returns the index of the last entry in the fsynced file. The log must keep all later
// entries.
func (s *Store) Durable() uint64 { return s.base.Load().meta.Index }

// Generation returns a counter that increases with each commit, install and defragmentation.
func (s *Store) Generation() uint64 { return s.base.Load().generation }

// PendingBytes returns the size of the changes that are not committed yet.
func (s *Store) PendingBytes() int64 { return s.bytes.Load() }

// Pressure returns the fraction of MaxPendingBytes in use. Apply blocks at 1 or more.
func (s *Store) Pressure() float64 {
	return float64(s.bytes.Load()) / float64(s.opts.MaxPendingBytes)
}

// Size returns the size of the database in bytes as of the last commit.
func (s *Store) Size() int64 { return s.base.Load().size }

// SizeInUse returns Size without the free pages: the dbSizeInUse of etcd's Status.
func (s *Store) SizeInUse() int64 { return s.base.Load().sizeInUse }

// Pending returns the estimated database size of the uncommitted changes in bytes.
func (s *Store) Pending() int64 { return s.grows.Load() }

// SizeMax returns the limit in bytes that Size must stay below: three quarters of the memory map,
// so that in-flight writes still fit.
func (s *Store) SizeMax() int64 { return s.base.Load().file.sizeMax() }

// Path returns the path of the database file.
func (s *Store) Path() string { return s.path }
