package store

import (
	"bytes"
	"math"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// finder looks up the bases of compressed rows. It is not safe for concurrent use.
type finder struct {
	keys  *bbolt.Cursor
	bases *bbolt.Bucket // may be nil
	key   [bucketKeyLen + 1]byte
}

func newFinder(tx *bbolt.Tx) finder {
	return finder{keys: tx.Bucket([]byte(schema.Key)).Cursor(), bases: tx.Bucket([]byte(schema.OwnBases))}
}

// keyOf returns the key of a put, which is valid until the next call of a method.
func (f *finder) keyOf(rev compressed.Revision) []byte {
	return mvcc.AppendBucketKey(f.key[:0], mvcc.Revision(rev), false)
}

// find implements compressed.Decoder.Find.
func (f *finder) find(rev compressed.Revision) []byte {
	key := f.keyOf(rev)
	if found, row := f.keys.Seek(key); bytes.Equal(found, key) {
		return row
	}
	if f.bases == nil {
		return nil
	}
	return f.bases.Get(key)
}

// Numbers of dictionaries that a decoder caches. A read in key order needs few at a time, and a scan in revision
// order about as many as the encoder had.
const (
	readDictionaries = 8
	scanDictionaries = 64
)

// newDecoder returns a decoder for a scan of tx, which must have the revision bucket.
func newDecoder(tx *bbolt.Tx) *compressed.Decoder {
	return &compressed.Decoder{Find: new(newFinder(tx)).find, Dictionaries: scanDictionaries}
}

// plainRow returns the plain form of a row: the row itself, or a new slice.
func plainRow(decoder *compressed.Decoder, row []byte) ([]byte, error) {
	if !compressed.Is(row) {
		return row, nil
	}
	return decoder.Expand(nil, row)
}

// isCompressionBucket reports whether a bucket describes how the revisions are stored, which differs between members.
func isCompressionBucket(name string) bool {
	return name == schema.OwnBases || name == schema.OwnBaseUses
}

// allowsCompression reports whether the feature level of a database keeps out the releases that cannot read compressed rows.
func allowsCompression(tx *bbolt.Tx) bool {
	level, _ := feature.Parse(tx.Bucket([]byte(schema.OwnMeta)).Get([]byte(schema.OwnMetaFormat)), math.MaxUint32)
	return level >= feature.Compression
}

// Compressing reports whether new values are compressed: Options.Compress is set and the committed feature level allows it.
func (s *Store) Compressing() bool { return s.opts.Compress && s.Compressible() }

// Compressible reports whether the committed feature level allows compressed rows.
func (s *Store) Compressible() bool { return s.base.Load().compressible }

// CompressionBytes estimates the memory that the compression of values has kept since the last commit.
func (s *Store) CompressionBytes() int64 { return s.encoderSize.Load() }

// Saved returns by how many bytes compression has shrunk the committed rows. It can be negative.
func (s *Store) Saved() int64 { return s.base.Load().saved }

// pendingShareMin is the least share of their size that uncommitted changes are expected to take in the database.
const pendingShareMin = 0.1

// PendingStored is Pending, assuming that the changes shrink as much as those of the last commit.
func (s *Store) PendingStored() int64 {
	return int64(float64(s.Pending()) * max(pendingShareMin, 1-math.Float64frombits(s.shrinkage.Load())))
}

// observeShrinkage records the share of the changes g that compression saved.
func (s *Store) observeShrinkage(g *generation, saved int64) {
	if len(g.recs) > 0 {
		s.shrinkage.Store(math.Float64bits(float64(saved) / float64(g.grows)))
	}
}
