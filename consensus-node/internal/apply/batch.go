package apply

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/mvcc"
)

// Batch holds the database changes of one entry. It must be written in a single transaction.
type Batch struct {
	// Index and Term identify the entry and are stored as the consistent index.
	Index, Term uint64
	// ConfState is set by the caller after a configuration change.
	ConfState *raftpb.ConfState
	// Writes are in revision order. Encoded holds the encoded key-value of each write and shares
	// its bytes with the feed.
	Writes  []mvcc.Write
	Encoded [][]byte
	// Drop lists the revisions that compaction removes.
	Drop []mvcc.Drop
	// Rows are changes to the other buckets. They must be applied in order, because commands of one
	// entry may modify the same row.
	Rows []Row
}

// Row is a put or delete of one row. Deleting a missing row is a no-op.
type Row struct {
	Bucket     string
	Key, Value []byte
	Delete     bool
}

func (b *Batch) put(bucket string, key, value []byte) {
	b.Rows = append(b.Rows, Row{Bucket: bucket, Key: key, Value: value})
}

func (b *Batch) remove(bucket string, key []byte) {
	b.Rows = append(b.Rows, Row{Bucket: bucket, Key: key, Delete: true})
}
