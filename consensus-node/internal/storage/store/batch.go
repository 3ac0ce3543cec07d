package store

import (
	"fmt"
	"math"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Batch holds the changes of one log entry. Apply takes ownership of its contents and shares the
// encoded key-values with Readers.
type Batch = dbformat.Batch

// Row is a change to a bucket other than BucketKey.
type Row = dbformat.Row

// checkBatch returns ErrBatch for a batch that would make a commit fail. Apply checks this up front, because
// the commit runs later and its failure is fatal.
func checkBatch(b *Batch, applied uint64, last mvcc.Revision) error {
	switch again := b.Index == applied; {
	case b.Index < applied || b.Index == 0:
		return fmt.Errorf("%w: index %d after %d", ErrBatch, b.Index, applied)
	case again && (len(b.Writes) > 0 || b.ConfState != nil):
		return fmt.Errorf("%w: index %d is repeated with changes other than drops and rows", ErrBatch, b.Index)
	case b.Encoded != nil && len(b.Encoded) != len(b.Writes):
		return fmt.Errorf("%w: %d writes, %d encoded", ErrBatch, len(b.Writes), len(b.Encoded))
	}
	for i := range b.Writes {
		rev := b.Writes[i].Rev
		if !last.Less(rev) {
			return fmt.Errorf("%w: revision %d_%d after %d_%d", ErrBatch, rev.Main, rev.Sub, last.Main, last.Sub)
		}
		if b.Writes[i].KV == nil && !b.Writes[i].Tombstone {
			return fmt.Errorf("%w: revision %d_%d without a key-value", ErrBatch, rev.Main, rev.Sub)
		}
		last = rev
	}
	for i := range b.Rows {
		r := &b.Rows[i]
		if len(r.Key) == 0 || len(r.Key) > bbolt.MaxKeySize || !writable(r.Bucket, r.Key) {
			return fmt.Errorf("%w: key %q of bucket %q", ErrBatch, r.Key, r.Bucket)
		}
	}
	return checkLevel(b.Rows)
}

// checkLevel rejects rows that an older release would accept and misinterpret. The first release
// ignores the auth buckets, so only a higher feature level stops it from serving such a database.
func checkLevel(rows []Row) error {
	raised := false
	for i := range rows {
		switch r := &rows[i]; {
		case r.Bucket == schema.OwnMeta && string(r.Key) == schema.OwnMetaFormat:
			level, err := feature.Parse(r.Value, math.MaxUint32)
			if raised = err == nil && level > feature.Base && !r.Delete; !raised {
				return fmt.Errorf("%w: the feature level can only be raised", ErrBatch)
			}
		case r.Bucket == schema.Auth && string(r.Key) == schema.AuthEnabled && isAuthEnabled(r.Value) && !raised:
			return fmt.Errorf("%w: enabling authentication must write a feature level above %d first", ErrBatch, feature.Base)
		}
	}
	return nil
}

// encodeWrites returns the stored form of each write. The batches of package apply already have it.
func encodeWrites(b *Batch) [][]byte {
	if b.Encoded != nil || len(b.Writes) == 0 {
		return b.Encoded
	}
	encoded := make([][]byte, len(b.Writes))
	for i := range b.Writes {
		encoded[i] = dbformat.Encode(b.Writes[i].KeyValue())
	}
	return encoded
}
