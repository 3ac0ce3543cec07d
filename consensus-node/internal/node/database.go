package node

import (
	"context"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// Store is a node's database, with the contract of package store. [Database] adapts a [store.Store];
// the simulation uses an in-memory implementation.
type Store interface {
	// Apply accepts an entry's changes, which are committed later.
	Apply(b store.Batch) error
	// Reader returns a read snapshot of everything passed to Apply. The caller closes it.
	Reader() (Reader, error)
	// ForEach visits a bucket's committed rows in key order.
	ForEach(bucket string, fn func(key, value []byte) error) error
	// DBSnapshot opens a verified database snapshot that includes everything applied before the call.
	DBSnapshot(ctx context.Context) (raftnode.DBSnapshot, error)
	// Install replaces the database with a received snapshot.
	Install(path string) error
	// Flush waits until everything applied is durable.
	Flush(ctx context.Context) error
	// Durable returns the index up to which the database is durable.
	Durable() uint64
}

// Reader is an immutable read snapshot of the stored revisions; see [store.Reader].
type Reader interface {
	mvcc.Rows
	mvcc.Changes
	// Visit scans all revisions. fn must not retain its arguments.
	Visit(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) error) error
	// VisitIndex is a faster Visit without values, and reports whether it was available.
	VisitIndex(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue)) (bool, error)
	// Stored yields keys and values in their uncompressed on-disk encoding.
	Stored(err *error) iter.Seq2[[]byte, []byte]
	// Readahead returns a function to call before each use of a row that Row has returned a while ago.
	Readahead() func(row []byte)
	Close()
}

// Database adapts s to [Store].
func Database(s *store.Store) Store { return database{s} }

type database struct{ *store.Store }

func (d database) Reader() (Reader, error) {
	r, err := d.Store.Reader()
	if err != nil {
		return nil, err // avoid a nil *store.Reader in the interface
	}
	return r, nil
}

func (d database) DBSnapshot(ctx context.Context) (raftnode.DBSnapshot, error) {
	if err := d.CheckLost(); err != nil { // the receiver would not know that they are lost
		return nil, err
	}
	opened, err := d.Store.DBSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	// Verify before sending, because the receiver may run a release that installs snapshots unchecked.
	if err := opened.Verify(ctx); err != nil {
		opened.Close()
		return nil, err
	}
	return dbSnapshot{opened}, nil
}

// CheckRows is the [store.RowCheck] of a node's database. It returns the error that restoring the
// state from these rows would give.
func CheckRows(rows store.Rows) error {
	_, err := apply.Restore(rowsOnly{rows})
	return err
}

// rowsOnly is an [apply.Loader] without revisions. The store checks those itself, without the memory
// that an index of them would take.
type rowsOnly struct{ rows store.Rows }

func (rowsOnly) Visit(func(mvcc.Revision, bool, *mvccpb.KeyValue) error) error { return nil }

func (rowsOnly) VisitIndex(func(mvcc.Revision, bool, *mvccpb.KeyValue)) (bool, error) {
	return false, nil
}

func (l rowsOnly) Rows(bucket string, fn func(key, value []byte) error) error {
	return l.rows(bucket, fn)
}

// dbSnapshot adapts a store.DBSnapshot to raftnode.DBSnapshot.
type dbSnapshot struct{ *store.DBSnapshot }

func (i dbSnapshot) Metadata() *raftpb.SnapshotMetadata {
	return &raftpb.SnapshotMetadata{
		Index: new(i.Index), Term: new(i.Term), ConfState: i.ConfState,
	}
}

func (i dbSnapshot) Size() int64 { return i.DBSnapshot.Size }

func (i dbSnapshot) Close() error {
	i.DBSnapshot.Close()
	return nil
}
