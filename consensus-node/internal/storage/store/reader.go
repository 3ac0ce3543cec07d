package store

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"sync/atomic"
	"unsafe"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// view is the immutable state that a Reader sees: the committed data (base), the changes being
// committed (frozen), and the changes not yet being committed (cur).
type view struct {
	base        *base
	frozen, cur segment
	index       uint64
}

func (v *view) dropped(rev mvcc.Revision) bool {
	return v.frozen.drops.has(rev) || v.cur.drops.has(rev)
}

// pending returns the uncommitted change at rev, or nil. The common case, a committed revision,
// costs one comparison per segment.
func (v *view) pending(rev mvcc.Revision) *record {
	for _, s := range [2]*segment{&v.cur, &v.frozen} {
		if len(s.recs) > 0 && !rev.Less(s.recs[0].rev) {
			return s.find(rev)
		}
	}
	return nil
}

// Reader is an immutable snapshot of the revision bucket as of one Apply. It is safe for concurrent
// use. Close it promptly; the package comment describes the cost of an open Reader.
type Reader struct {
	v      *view
	closed atomic.Bool
}

var (
	_ mvcc.Rows    = (*Reader)(nil)
	_ mvcc.Changes = (*Reader)(nil)
)

// Reader returns a snapshot of everything applied so far. It never blocks. The only error is
// ErrClosed.
func (s *Store) Reader() (*Reader, error) {
	for {
		v := s.view.Load()
		if v == nil {
			return nil, ErrClosed
		}
		// acquire fails only if the view was replaced since the load.
		if v.base.acquire() {
			return &Reader{v: v}, nil
		}
	}
}

// Close releases the Reader. It is idempotent and must not run concurrently with other methods.
func (r *Reader) Close() {
	if !r.closed.Swap(true) {
		r.v.base.release()
	}
}

// Index returns the index of the last entry that the Reader sees.
func (r *Reader) Index() uint64 { return r.v.index }

// Generation returns the Store's generation when the Reader was opened. A Reader that is behind
// Store.Generation pins old pages.
func (r *Reader) Generation() uint64 { return r.v.base.generation }

// Value implements mvcc.Values. It returns ErrNoRevision, wrapped, if nothing
// is stored under rev or it was dropped before the Reader was opened.
func (r *Reader) Value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	if r.closed.Load() {
		return nil, ErrClosed
	}
	if r.v.dropped(rev) {
		return nil, fmt.Errorf("%w: %d_%d was dropped", ErrNoRevision, rev.Main, rev.Sub)
	}
	if rec := r.v.pending(rev); rec != nil {
		return dbformat.Decode(rec.data)
	}
	return r.v.base.value(rev)
}

// Row implements mvcc.Rows, with the errors of Value. The bytes are valid until the Reader
// is closed.
func (r *Reader) Row(rev mvcc.Revision) ([]byte, error) {
	if r.closed.Load() {
		return nil, ErrClosed
	}
	if r.v.dropped(rev) {
		return nil, fmt.Errorf("%w: %d_%d was dropped", ErrNoRevision, rev.Main, rev.Sub)
	}
	if rec := r.v.pending(rev); rec != nil {
		return rec.data, nil
	}
	return r.v.base.get(rev)
}

// Expand implements mvcc.Rows. It returns ErrCorrupt on failure.
func (r *Reader) Expand(dst, row []byte) ([]byte, error) { return r.v.base.expand(dst, row) }

// Scan implements mvcc.Changes. It calls fn for the stored changes in [from, to] in revision order.
// fn must not retain any part of kv.
func (r *Reader) Scan(from, to mvcc.Revision, fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) error) error {
	scratch := &mvccpb.KeyValue{}
	return r.scanPlain(from, to, func(rec *record, _ []byte) error {
		kv, err := rec.decoded(scratch)
		if err != nil {
			return fmt.Errorf("%w (%d_%d: %w)", ErrCorrupt, rec.rev.Main, rec.rev.Sub, err)
		}
		return fn(rec.rev, rec.tombstone, kv)
	})
}

// decoded decodes the record's key-value into scratch, and returns that. It omits a compressed value.
func (rec *record) decoded(scratch *mvccpb.KeyValue) (*mvccpb.KeyValue, error) {
	scratch.Key, scratch.Value = nil, nil
	scratch.CreateRevision, scratch.ModRevision, scratch.Version, scratch.Lease = 0, 0, 0, 0
	return scratch, dbformat.DecodeRow(scratch, rec.data)
}

// forgetBytes is how much Visit reads before releasing the mapped pages up to the highest address
// read. Later pages stay mapped: bbolt may just have faulted them in to build its freelist, and doing so
// again would cost a tenth of the startup time.
const forgetBytes = 32 << 20

// Visit scans all changes for a restore, without allocating per change. It omits compressed values. fn must not retain any part
// of kv. An error from fn means that the change is corrupt: Visit stops and returns it as
// ErrCorrupt, with the file and page.
func (r *Reader) Visit(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) error) error {
	scratch, left, furthest := &mvccpb.KeyValue{}, forgetBytes, uintptr(0)
	defer r.v.base.file.forgetPages()
	return r.scan(mvcc.Revision{}, lastRevision(), func(rec *record, key []byte) error {
		furthest = max(furthest, uintptr(unsafe.Pointer(unsafe.SliceData(rec.data)))) //nolint:gosec // never converted back to a pointer
		if left -= len(rec.data); left < 0 {
			r.v.base.file.forgetBefore(furthest)
			left, furthest = forgetBytes, 0
		}
		kv, err := rec.decoded(scratch)
		if err == nil {
			err = fn(rec.rev, rec.tombstone, kv)
		}
		if err != nil {
			return r.v.base.damaged(schema.Key, key, err)
		}
		return nil
	})
}

// Stored yields the keys and values of the revision bucket in key order, as if everything were
// committed and uncompressed. HashKV is computed over them. Both are valid only for their iteration, and must
// not be modified. On corruption, the iteration stops early and sets *err.
func (r *Reader) Stored(err *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		*err = r.scanPlain(mvcc.Revision{}, lastRevision(), func(rec *record, key []byte) error {
			if !yield(key, rec.data) {
				return errStop
			}
			return nil
		})
		if *err == errStop { //nolint:errorlint // errStop is never wrapped
			*err = nil
		}
	}
}

// errStop stops a scan early.
var errStop = errors.New("stop")

func lastRevision() mvcc.Revision { return mvcc.Revision{Main: math.MaxInt64, Sub: math.MaxInt64} }

// scanPlain is scan with each record's data in plain form.
func (r *Reader) scanPlain(from, to mvcc.Revision, fn func(rec *record, key []byte) error) error {
	var plain []byte
	return r.scan(from, to, func(rec *record, key []byte) (err error) {
		if compressed.Is(rec.data) {
			if plain, err = r.Expand(plain[:0], rec.data); err != nil {
				return err
			}
			rec.data = plain
		}
		return fn(rec, key)
	})
}

// scan calls fn for committed and then uncommitted changes, which is revision order. The record is
// valid only during the call, and its kv is nil for committed changes.
func (r *Reader) scan(from, to mvcc.Revision, fn func(rec *record, key []byte) error) error {
	if r.closed.Load() {
		return ErrClosed
	}
	drops := !r.v.frozen.drops.empty() || !r.v.cur.drops.empty()
	var rec record
	err := r.v.base.scan(from, to, func(rev mvcc.Revision, tombstone bool, key, data []byte) error {
		if drops && r.v.dropped(rev) {
			return nil
		}
		rec = record{rev: rev, tombstone: tombstone, data: data}
		return fn(&rec, key)
	})
	if err != nil {
		return err
	}
	var buf [bucketKeyLen + 1]byte
	for _, s := range [2]*segment{&r.v.frozen, &r.v.cur} {
		for i := s.from(from); i < len(s.recs) && !to.Less(s.recs[i].rev); i++ {
			rec = s.recs[i]
			if drops && r.v.dropped(rec.rev) {
				continue
			}
			if err := fn(&rec, mvcc.AppendBucketKey(buf[:0], rec.rev, rec.tombstone)); err != nil {
				return err
			}
		}
	}
	return nil
}
