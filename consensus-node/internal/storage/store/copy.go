package store

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// copyRevisions copies the revisions above d.last. Revisions only increase, so none is ever added
// below it.
func (d *defragmentation) copyRevisions(src *bbolt.Tx, throttled bool) (bytes int, err error) {
	defer recoverDamage(d.src.db.Path(), &err)()
	w := &chunkWriter{d: d, throttled: throttled}
	defer w.abandon()
	d.dst.encoder.followPermissions(src)
	c, source := src.Bucket([]byte(schema.Key)).Cursor(), newSourceRows(src)
	next := mvcc.Revision{Main: d.last.Main, Sub: d.last.Sub + 1}
	for k, v := c.Seek(mvcc.AppendBucketKey(nil, next, false)); k != nil; k, v = c.Next() {
		rev, _, err := mvcc.ParseBucketKey(k)
		if err != nil {
			return 0, fmt.Errorf("%w (%w: %x)", ErrCorrupt, err, k)
		}
		d.read.Revisions.add(k, v)
		plain, origin, err := source.read(k, v)
		if err != nil {
			return 0, d.src.markDamaged(fmt.Errorf("%w: revision %d_%d: %w", errChanged, rev.Main, rev.Sub, err))
		}
		if err := w.put(schema.Key, k, plain, origin); err != nil {
			return 0, err
		}
		bytes += len(k) + len(plain)
		d.last = rev
	}
	return bytes, w.flush()
}

// copyRows copies all buckets except the revision bucket, which it only creates if missing, and those
// of compression, of which the copy has its own.
func (d *defragmentation) copyRows(src *bbolt.Tx) (err error) {
	defer recoverDamage(d.src.db.Path(), &err)()
	w := &chunkWriter{d: d, throttled: true}
	defer w.abandon()
	err = src.ForEach(func(name []byte, b *bbolt.Bucket) error {
		if isCompressionBucket(string(name)) {
			return b.ForEach(func(k, v []byte) error {
				d.read.add(string(name), k, v)
				return nil
			})
		}
		if err := w.open(string(name)); err != nil { // create empty buckets too
			return err
		}
		if string(name) == schema.Key {
			return nil
		}
		return b.ForEach(func(k, v []byte) error {
			if v == nil {
				return fmt.Errorf("%w (bucket %q contains a nested bucket)", ErrCorrupt, name)
			}
			d.read.add(string(name), k, v)
			return w.put(string(name), k, v, delta.Origin{})
		})
	})
	return errors.Join(err, w.flush())
}

// chunkWriter writes to the copy in transactions of bounded size. Keys and values are valid for the
// lifetime of the source transaction.
type chunkWriter struct {
	d         *defragmentation
	throttled bool

	tx          *bbolt.Tx // nil between transactions
	name        string
	bucket      *bbolt.Bucket
	revisions   *revisionWriter // set if tx has written a revision
	keys, bytes int
	since       time.Time

	unsynced int    // bytes
	applied  uint64 // applied index at the end of the previous chunk
}

// open selects the bucket to write to, creating it if needed.
func (w *chunkWriter) open(name string) (err error) {
	if w.tx == nil {
		w.since = time.Now()
		if w.tx, err = w.d.dst.db.Begin(true); err != nil {
			return err
		}
		w.name, w.bucket = "", nil
	}
	if w.bucket == nil || w.name != name {
		if w.bucket, err = w.tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return fmt.Errorf("bucket %s: %w", name, err)
		}
		w.name, w.bucket.FillPercent = name, fillPercent
	}
	return nil
}

// put adds a row to a bucket. origin matters only for a revision.
func (w *chunkWriter) put(name string, key, value []byte, origin delta.Origin) error {
	if err := w.open(name); err != nil {
		return err
	}
	if err := w.write(key, value, origin); err != nil {
		return fmt.Errorf("bucket %s: %w", name, err)
	}
	w.keys++
	w.bytes += len(key) + len(value)
	if w.keys < chunkKeys && w.bytes < chunkBytes {
		return nil
	}
	return w.flush()
}

// write adds a row to the selected bucket.
func (w *chunkWriter) write(key, value []byte, origin delta.Origin) error {
	if w.name != schema.Key {
		w.d.written.add(w.name, key, value)
		return w.bucket.Put(key, value)
	}
	if w.revisions == nil {
		w.revisions = newRevisionWriter(w.tx, &w.d.written)
	}
	return w.revisions.copy(key, value, origin, w.d.rewriter)
}

// flush commits the transaction and, if throttled, pauses. It returns an error if the copy must
// stop.
func (w *chunkWriter) flush() error {
	if w.tx == nil {
		return nil
	}
	if w.revisions != nil {
		if err := w.revisions.finish(); err != nil {
			return err
		}
	}
	if check := w.d.store.opts.CheckCopy; check != nil {
		const pageFactorMax = 2 // a row of just over half a page takes a whole one
		if err := check(w.tx.Size(), pageFactorMax*int64(w.bytes)); err != nil {
			return err
		}
	}
	tx := w.tx
	w.unsynced += w.bytes
	w.tx, w.bucket, w.revisions, w.keys, w.bytes = nil, nil, nil, 0, 0
	if err := tx.Commit(); err != nil {
		return err
	}
	if w.unsynced >= syncBytes {
		w.unsynced = 0
		if err := w.d.dst.db.Sync(); err != nil {
			return err
		}
	}
	if !w.throttled {
		return nil
	}
	if err := w.pause(time.Since(w.since)); err != nil {
		return err
	}
	w.d.store.step("chunk")
	return w.d.store.mayInstall()
}

// pause delays the copy if entries were applied since the previous chunk.
func (w *chunkWriter) pause(took time.Duration) error {
	w.d.store.mu.Lock()
	applied := w.d.store.applied
	w.d.store.mu.Unlock()
	if applied == w.applied {
		return w.d.ctx.Err()
	}
	w.applied = applied
	return clock.Pause(w.d.ctx, min(chunkPauses*took, chunkPauseMax))
}

func (w *chunkWriter) abandon() {
	if w.tx != nil {
		_ = w.tx.Rollback() // the writes are being discarded
	}
}
