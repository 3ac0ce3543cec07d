package wal

import (
	"io"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// RecordKind is the type of a [Record].
type RecordKind string

// The record kinds, as printed in a dump.
const (
	RecordSegment      RecordKind = "segment"
	RecordBase         RecordKind = "base"
	RecordEntry        RecordKind = "entry"
	RecordHardState    RecordKind = "hard-state"
	RecordKindSnapshot RecordKind = "snapshot-mark"
	RecordConfirm      RecordKind = "confirm"
	RecordSeal         RecordKind = "seal"
	RecordEnd          RecordKind = "end"
)

// Record is one element of the on-disk log. Only the pointer field for its Kind is set, and the
// receiver may retain it.
type Record struct {
	File   string
	Offset int64 // byte offset in File
	Kind   RecordKind
	// Durable is the offset up to which File was synced when this record was written.
	Durable int64

	Entry     *raftpb.Entry
	HardState *raftpb.HardState
	Snapshot  SnapshotRecord
	Reset     bool // the snapshot record discards all earlier entries
}

// LockStopped locks a log that is not open, which prevents it from being opened until the result is
// closed. The error matches fs.ErrNotExist if there is no log and vfs.ErrLocked if it is in use.
func LockStopped(fsys vfs.FS, dir string) (io.Closer, error) {
	if !Exists(fsys, dir) {
		return nil, errNoLog(dir) // checked first because Lock creates a file
	}
	return fsys.Lock(filepath.Join(dir, lockName))
}

// Dump calls fn for every record in write order, including entries that were overwritten or are
// covered by a snapshot. The last record has kind RecordEnd. Dump returns a *DamageError after
// visiting everything before the damage, and stops at the first error from fn, which it returns.
//
// It modifies nothing and takes no lock. On a log that is in use, it shows each file as it was when
// read. If a segment is added or removed meanwhile, it may fail with fs.ErrNotExist or report the
// last segment as missing.
func Dump(fsys vfs.FS, dir string, fn func(Record) error) error {
	s := scan{fs: fsys, dir: dir, visit: fn}
	if err := s.run(); err != nil {
		return err
	}
	return fn(Record{File: s.cur.path, Offset: s.cur.off, Kind: RecordEnd, Durable: s.claimed})
}
