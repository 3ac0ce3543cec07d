package store

import "errors"

// DamageRemedy is the advice for the operator of a running member whose database is damaged.
const DamageRemedy = "remove this member from the cluster, empty its data directory and add it again; " +
	"if it is the only member, restore a backup"

// Errors that callers can test for. They are wrapped with the path where there is one.
var (
	// ErrInUse means that this or another process has the file open.
	ErrInUse = errors.New("database is in use by another process")
	// ErrForeign means that the database lacks Holdfast's marker bucket, for example because etcd
	// wrote it. To convert it, restore a snapshot of it into a new directory.
	ErrForeign = errors.New("database was not written by holdfast: " +
		"save a snapshot of it and run 'holdfast snapshot restore SNAPSHOT --data-dir NEW-DIRECTORY'")
	// ErrFormat means that a later Holdfast release wrote the database.
	ErrFormat = errors.New("database format is not supported by this version")
	// ErrCorrupt means that the file is truncated or its pages or rows are invalid.
	ErrCorrupt = errors.New("the database is damaged")
	// ErrDiskFull is returned by Flush while a commit is waiting for disk space.
	ErrDiskFull = errors.New("the database cannot be written until the disk has free space")
	// ErrExpands is returned by a Defragment whose result would exceed Options.ExpandedBytesMax.
	ErrExpands = errors.New("the defragmented database would exceed the quota")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("store is closed")
	// ErrNoRevision means that the revision was never stored or has been dropped.
	ErrNoRevision = errors.New("no such revision in the database")
	// ErrStale means that a snapshot is not ahead of the applied index.
	ErrStale = errors.New("snapshot is not newer than the database")
	// ErrBatch means that a Batch is invalid. None of it was applied.
	ErrBatch = errors.New("malformed batch")
)
