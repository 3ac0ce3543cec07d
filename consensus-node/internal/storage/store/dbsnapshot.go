package store

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// DBSnapshot is a snapshot of the whole database as of one transaction. Close it promptly: pages freed
// while it is open cannot be reused.
type DBSnapshot struct {
	// Index, Term and ConfState are read from the snapshot itself.
	Index, Term uint64
	ConfState   *raftpb.ConfState
	// StorageVersion is etcd's schema version.
	StorageVersion string
	// Size is the number of bytes that WriteTo writes.
	Size int64

	base      *base
	checkRows RowCheck
	opened    time.Time
	observe   func(time.Duration)
	closed    atomic.Bool
}

var _ io.WriterTo = (*DBSnapshot)(nil)

// DBSnapshot commits everything applied before the call and returns a snapshot that includes it. Its
// errors are those of Flush.
func (s *Store) DBSnapshot(ctx context.Context) (*DBSnapshot, error) {
	if err := s.Flush(ctx); err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	r, err := s.Reader()
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	// The DBSnapshot takes over the Reader's reference to the shared bbolt read transaction (base). The
	// metadata was read in that transaction, so it matches the snapshot.
	b := r.v.base
	return &DBSnapshot{
		Index: b.meta.Index, Term: b.meta.Term, ConfState: proto.CloneOf(b.meta.ConfState),
		StorageVersion: b.meta.StorageVersion, Size: b.tx.Size(), base: b, checkRows: s.opts.CheckRows,
		opened: time.Now(), observe: s.opts.ObserveSnapshot,
	}, nil
}

// WriteTo writes the snapshot as a bbolt file that Open and Install accept. Pages are copied
// unchecked; see Verify.
func (i *DBSnapshot) WriteTo(w io.Writer) (int64, error) {
	if i.closed.Load() {
		return 0, ErrClosed
	}
	return i.base.tx.WriteTo(w)
}

// Close releases the snapshot. It is idempotent and must not run concurrently with WriteTo.
func (i *DBSnapshot) Close() {
	if !i.closed.Swap(true) {
		i.base.release()
		if i.observe != nil {
			i.observe(time.Since(i.opened))
		}
	}
}
