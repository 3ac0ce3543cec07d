package store

import (
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// sourceRows reads the revisions of a database that a defragmentation or an import copies. It is not safe for
// concurrent use.
type sourceRows struct {
	decoder *compressed.Decoder
	counts  *bbolt.Bucket // bucketBaseUses; may be nil
}

// newSourceRows returns a reader for tx, which must have the revision bucket.
func newSourceRows(tx *bbolt.Tx) sourceRows {
	return sourceRows{decoder: newDecoder(tx), counts: tx.Bucket([]byte(schema.OwnBaseUses))}
}

// read returns the plain form of a row, which is the row itself or a new slice, and how the source stores it.
func (s sourceRows) read(key, row []byte) (plain []byte, origin delta.Origin, err error) {
	parsed, _ := compressed.Parse(row) // plainRow reports the error
	origin = delta.Origin{Family: parsed.Base, Bytes: len(row)}
	if parsed.Base == (compressed.Revision{}) && readNumber(s.counts, key) > 0 {
		rev, _, _ := mvcc.ParseBucketKey(key)
		origin.Family = compressed.Revision(rev)
	}
	plain, err = plainRow(s.decoder, row)
	return plain, origin, err
}
