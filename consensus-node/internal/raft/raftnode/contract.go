package raftnode

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
)

// Log is the durable log, implemented by [wal.Log]. All calls come from one goroutine. The first
// error stops the node without a retry, because the disk's content is unknown after a failed write
// or sync.
type Log interface {
	// Append writes consecutive entries, replacing any at or above the first one's index, and the
	// hard state if it is not empty. If sync is set, they and all earlier appends are durable on
	// return. Append does not retain its arguments.
	Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error
	// RecordSnapshot durably records that the log starts after m.Index. If the log ends before
	// m.Index or has a different term there, all its entries are discarded.
	RecordSnapshot(m wal.SnapshotRecord) error
	// Release frees the space of entries at or below index, which a snapshot record must cover.
	Release(index uint64) error
	// Confirm protects the last synced record, so that corruption in it can be distinguished from a
	// torn write. It makes nothing durable.
	Confirm() error
}

var _ Log = (*wal.Log)(nil)

// Applier is the replicated state machine and its database. Apply and InstallSnapshot are called
// from one goroutine. DBSnapshot and Durable may be called concurrently from any goroutine.
type Applier interface {
	// Apply applies committed entries in order; entries without data are internal to Raft. It must
	// not retain or modify them. An error is fatal: the state machine is deterministic, so a retry
	// would fail too.
	Apply(entries []*raftpb.Entry) error
	// InstallSnapshot replaces the whole state with the database snapshot at path, which snap
	// describes. The file is verified, durable and named by [IncomingSnapshot]. The Applier takes
	// ownership of it, for example by renaming it over the database. The new database must be
	// durable on return.
	InstallSnapshot(ctx context.Context, snap *raftpb.SnapshotMetadata, path string) error
	// DBSnapshot opens a consistent database snapshot for sending.
	DBSnapshot(ctx context.Context) (DBSnapshot, error)
	// Durable returns the consistent index of the last durable database transaction.
	Durable() uint64
}

// DBSnapshot is a database snapshot as of one transaction.
type DBSnapshot interface {
	// Metadata returns the index, term and ConfState, read in the transaction that WriteTo streams.
	Metadata() *raftpb.SnapshotMetadata
	// Size returns the number of bytes that WriteTo writes.
	Size() int64
	io.WriterTo
	io.Closer
}

// Transport carries messages to the other members. It may lose, delay and duplicate them.
type Transport interface {
	// Send queues messages for other members. It must not block, must be safe for concurrent use,
	// and must neither modify the messages, which Raft still reads, nor retain the msgs slice.
	Send(msgs []*raftpb.Message)
	// SendSnapshot streams img, described by the MsgSnap m, and returns nil once the receiver has
	// installed it. It does not close img. While urgent returns true, the transfer may bypass rate
	// limits.
	SendSnapshot(ctx context.Context, m *raftpb.Message, img DBSnapshot, urgent func() bool) error
}

// SnapshotStep is a point between two durable changes of a snapshot installation; see DESIGN.md.
type SnapshotStep string

// The steps, in order.
const (
	// SnapshotReceived means that the snapshot file is complete, durable and has its final name.
	SnapshotReceived SnapshotStep = "received"
	// SnapshotMarked means that the log starts after the snapshot's index.
	SnapshotMarked SnapshotStep = "marked"
	// SnapshotInstalled means that the snapshot has replaced the database. The old log's space is
	// not released yet.
	SnapshotInstalled SnapshotStep = "installed"
)
