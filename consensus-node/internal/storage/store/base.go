package store

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// base is the committed state, read through one bbolt transaction that all Readers opened between two commits
// share. The Store and each Reader and DBSnapshot hold one reference.
//
// A bbolt transaction is not safe for concurrent use, because a bucket lookup caches the bucket.
// Reading from a bucket that was already looked up is safe: it modifies only atomic counters.
type base struct {
	file       *file
	tx         *bbolt.Tx
	keys       *bbolt.Bucket
	bases      *bbolt.Bucket // may be nil
	meta       Meta
	seal       seal                     // describes the content as it should be
	sealed     bool                     // the transaction has stored seal
	index      atomic.Pointer[keyIndex] // see Reader.VisitIndex
	generation uint64
	refs       atomic.Int64
	lookups    sync.Pool // of *lookup

	compressible bool  // the feature level allows compressed rows
	saved        int64 // see Store.Saved
	size         int64 // see Store.Size
	// sizeInUse is the size of the pages that are not free. Freed pages that a Reader still pins count as free,
	// because the current content does not need them.
	sizeInUse int64
}

// openBase begins a read transaction on the file's current content.
func openBase(f *file, generation uint64) (*base, error) {
	tx, err := f.db.Begin(false)
	if err != nil {
		return nil, fmt.Errorf("begin read: %w", err)
	}
	meta, err := readMeta(tx)
	if err != nil {
		_ = tx.Rollback()
		return nil, err
	}
	f.acquire()
	b := &base{
		file: f, tx: tx, keys: tx.Bucket([]byte(schema.Key)), meta: meta,
		sealed: lastWriterOf(tx) == writerStore, generation: generation,
	}
	b.bases, b.compressible = tx.Bucket([]byte(schema.OwnBases)), allowsCompression(tx)
	b.saved = readNumber(tx.Bucket([]byte(schema.OwnBaseUses)), []byte(savedKey))
	b.size, b.sizeInUse = tx.Size(), sizeInUse(tx)
	b.refs.Store(1)
	return b, nil
}

// sizeInUse returns the size of a database without its free pages. tx must see its last commit.
func sizeInUse(tx *bbolt.Tx) int64 {
	stats := tx.DB().Stats()
	return tx.Size() - int64(stats.FreePageN+stats.PendingPageN)*int64(tx.DB().Info().PageSize)
}

// acquire takes a reference. It returns false if the last one was already released.
func (b *base) acquire() bool {
	for {
		n := b.refs.Load()
		if n == 0 {
			return false
		}
		if b.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (b *base) release() {
	refs := b.refs.Add(-1)
	invariants.Check(refs >= 0, "a read transaction was released too often")
	if refs == 0 {
		_ = b.tx.Rollback() // fails only if called twice
		b.file.release()
	}
}

// lookup holds reusable state for finding a revision. It is pooled because a cursor allocates a
// stack as deep as the tree, and keys passed to it escape to the heap.
type lookup struct {
	finder
	decoder compressed.Decoder
	// ahead follows one reader, because the pool usually returns the lookup that the goroutine put back last.
	ahead prefetcher
}

// lookup returns a lookup, which the caller puts back into b.lookups.
func (b *base) lookup() *lookup {
	l, ok := b.lookups.Get().(*lookup)
	if !ok {
		l = &lookup{keys: b.keys.Cursor(), bases: b.bases}
		l.decoder = compressed.Decoder{Find: l.find, Dictionaries: readDictionaries}
	}
	return l
}

// bucketKeyLen is the length of a key in the revision bucket. A tombstone's key is one byte longer
// and sorts immediately after.
const bucketKeyLen = 17

// get returns the stored bytes of a revision, valid until b's read transaction ends. It returns ErrNoRevision
// or ErrCorrupt on failure.
func (b *base) get(rev mvcc.Revision) ([]byte, error) {
	if err := b.file.knownDamage(); err != nil {
		return nil, err
	}
	l := b.lookup()
	defer b.lookups.Put(l)
	key := mvcc.AppendBucketKey(l.key[:0], rev, false)
	var found, data []byte
	if err := b.guard(func() { found, data = l.keys.Seek(key) }); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(found, key) {
		return nil, fmt.Errorf("%w: %d_%d", ErrNoRevision, rev.Main, rev.Sub)
	}
	b.file.prefetchAround(&l.ahead, data)
	return data, nil
}

// value returns a copy of the key-value at rev, because its pages may be overwritten once b's read
// transaction ends.
func (b *base) value(rev mvcc.Revision) (*mvccpb.KeyValue, error) {
	data, err := b.get(rev)
	if err != nil {
		return nil, err
	}
	if data, err = b.expand(make([]byte, 0, compressed.Size(data)), data); err != nil {
		return nil, err
	}
	return dbformat.Decode(data)
}

// expand appends the plain form of one of b's rows to dst. It returns ErrCorrupt on failure.
func (b *base) expand(dst, row []byte) (plain []byte, err error) {
	if !compressed.Is(row) {
		return append(dst, row...), nil
	}
	l := b.lookup()
	defer b.lookups.Put(l)
	if damage := b.guard(func() { plain, err = l.decoder.Expand(dst, row) }); damage != nil {
		return nil, damage
	}
	if err == nil {
		return plain, nil
	}
	var kv mvccpb.KeyValue
	_ = dbformat.DecodeRow(&kv, row)                                  // only for the message
	if known := b.file.lost.Load(); known != nil && len(*known) > 0 { // the other values stay readable
		return nil, damaged(b.file.path, LostError{{Key: string(kv.GetKey()), Revision: mvcc.Revision{Main: kv.GetModRevision()}}})
	}
	err = fmt.Errorf("key %q at revision %d: %w", kv.GetKey(), kv.GetModRevision(), err)
	return nil, b.file.markDamaged(fmt.Errorf("%w: %w", errChanged, err))
}

// last returns the highest stored revision, or a revision below all valid ones if there is none.
func (b *base) last() (mvcc.Revision, error) {
	key, _ := b.keys.Cursor().Last()
	if key == nil {
		return mvcc.Revision{Sub: -1}, nil
	}
	rev, _, err := mvcc.ParseBucketKey(key)
	return rev, err
}

// scan calls fn for the stored changes in [from, to]. It returns ErrClosed if the Store is closing, and
// ErrCorrupt if it is damaged.
func (b *base) scan(from, to mvcc.Revision, fn func(rev mvcc.Revision, tombstone bool, key, data []byte) error) error {
	var buf [bucketKeyLen + 1]byte
	c := b.keys.Cursor()
	var k, v []byte
	next := func() { k, v = c.Next() }
	err := b.guard(func() { k, v = c.Seek(mvcc.AppendBucketKey(buf[:0], from, false)) })
	for ; err == nil && k != nil; err = b.guard(next) {
		rev, tombstone, err := mvcc.ParseBucketKey(k)
		if err != nil {
			return b.damaged(schema.Key, k, err)
		}
		if to.Less(rev) {
			return nil
		}
		if b.file.ending.Load() {
			return ErrClosed
		}
		if err := b.file.knownDamage(); err != nil {
			return err
		}
		if err := fn(rev, tombstone, k, v); err != nil {
			return err
		}
	}
	return err
}
