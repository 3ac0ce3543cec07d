package store

import (
	"fmt"
	"math"

	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
)

// Batch holds the changes of one log entry. Apply takes ownership of its contents and shares the
// key-values with Readers.
type Batch struct {
	// Index is the entry's index and must exceed that of all earlier batches. A batch with only
	// drops and rows may repeat the last Index, because physical compaction does not belong to an
	// entry.
	Index uint64
	// Term is the entry's term.
	Term uint64
	// ConfState is set if the entry changed it.
	ConfState *raftpb.ConfState
	// Writes must be in revision order and above all earlier revisions.
	Writes []mvcc.Write
	// Encoded optionally holds the result of Encode for each write.
	Encoded [][]byte
	// Drop lists the revisions that compaction removes, in any order.
	Drop []mvcc.Drop
	// Rows are applied in order, because an entry may revoke a lease and grant it again.
	Rows []Row
}

// Row puts or deletes a key in an etcd bucket other than BucketKey, or in a Holdfast bucket, which
// is created if needed. Deleting a missing key is a no-op. The index, term and ConfState are fields
// of Batch and cannot be written as rows.
type Row struct {
	Bucket     string
	Key, Value []byte
	Delete     bool
}

// check returns ErrBatch for a batch that would make a commit fail, when it would be too late to
// reject it.
func (b *Batch) check(applied uint64, last mvcc.Revision) error {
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
		case r.Bucket == markBucket:
			level, err := feature.Parse(r.Value, math.MaxUint32)
			if raised = err == nil && level > feature.Base && !r.Delete; !raised {
				return fmt.Errorf("%w: the feature level can only be raised", ErrBatch)
			}
		case r.Bucket == BucketAuth && string(r.Key) == keyAuthEnabled && isAuthEnabled(r.Value) && !raised:
			return fmt.Errorf("%w: enabling authentication must write a feature level above %d first", ErrBatch, feature.Base)
		}
	}
	return nil
}

// encode returns the stored form of each write, in one allocation for all.
func (b *Batch) encode() [][]byte {
	if b.Encoded != nil || len(b.Writes) == 0 {
		return b.Encoded
	}
	total := 0
	for i := range b.Writes {
		total += EncodedSize(b.Writes[i].KeyValue())
	}
	buf := make([]byte, 0, total)
	encoded := make([][]byte, len(b.Writes))
	for i := range b.Writes {
		start := len(buf)
		buf = AppendEncoded(buf, b.Writes[i].KeyValue())
		encoded[i] = buf[start:len(buf):len(buf)]
	}
	return encoded
}
