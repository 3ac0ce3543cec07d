// Package dbformat defines the data that apply produces and store writes: batches, rows and the
// encoding of key-values. It is a pure core, so apply can use it without depending on the database.
package dbformat

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// Batch holds the changes of one log entry. They must be written in a single transaction.
type Batch struct {
	// Index is the entry's index and must exceed that of all earlier batches. A batch that sets only Drop and
	// Rows may repeat the last Index, because physical compaction does not belong to an entry.
	Index uint64
	// Term is the entry's term.
	Term uint64
	// ConfState is set if the entry changed it.
	ConfState *raftpb.ConfState
	// Writes must be in revision order and above all earlier revisions.
	Writes []mvcc.Write
	// Encoded optionally holds the result of Encode for each write. It may share its bytes with
	// the feed.
	Encoded [][]byte
	// Drop lists the revisions that compaction removes, in any order.
	Drop []mvcc.Drop
	// Rows are applied in order, because an entry may revoke a lease and grant it again.
	Rows []Row
}

// Row puts or deletes a key in an etcd bucket other than "key", or in a Holdfast bucket, which
// is created if needed. Deleting a missing key is a no-op. The index, term and ConfState are fields
// of Batch and cannot be written as rows.
type Row struct {
	Bucket     string
	Key, Value []byte
	Delete     bool
}

// RunningHashPrefix begins the keys in the bucket holdfast_meta that record which entries a member has applied,
// their times, and the members that they removed. They can differ between members with the same state.
const RunningHashPrefix = "history"

// Put appends a Row that sets key.
func (b *Batch) Put(bucket string, key, value []byte) {
	b.Rows = append(b.Rows, Row{Bucket: bucket, Key: key, Value: value})
}

// Remove appends a Row that deletes key.
func (b *Batch) Remove(bucket string, key []byte) {
	b.Rows = append(b.Rows, Row{Bucket: bucket, Key: key, Delete: true})
}
