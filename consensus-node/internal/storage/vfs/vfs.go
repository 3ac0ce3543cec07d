// Package vfs is the file system interface under the Raft log. It has only the calls on whose
// durability the log depends, so that tests can substitute a file system that loses, tears and
// corrupts data as a real one may.
//
// It guarantees no more than POSIX does. A write is immediately visible to all readers and survives
// a process exit, but it survives a power failure only after Datasync or Sync has returned nil.
// Until then, any parts of it may have reached the disk, in any order. A create, rename or remove
// is durable only after SyncDir on its directory. After a failed Datasync or Sync, the kernel may
// have marked the lost pages clean, so a later success proves nothing: the caller must stop rather
// than retry.
//
// [OS] is the real implementation; package faultfs has one for tests.
package vfs

import (
	"errors"
	"io"
)

// ErrLocked is returned by [FS.Lock] if the lock is already held, by this process or another.
var ErrLocked = errors.New("locked by another process")

// FS is a file system. Names are paths as in package os. The error for a missing file matches
// fs.ErrNotExist. All methods are safe for concurrent use.
type FS interface {
	// MkdirAll creates dir and its missing parents, and syncs the parent of each new directory.
	MkdirAll(dir string) error
	// Create creates an empty file for reading and writing. It returns fs.ErrExist if the file
	// exists.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// OpenReadOnly opens an existing file; writes to it fail.
	OpenReadOnly(name string) (File, error)
	// Rename atomically renames a file, replacing any file with the new name. Open files stay open.
	Rename(oldname, newname string) error
	// Remove unlinks a file. Open files stay usable until they are closed.
	Remove(name string) error
	// List returns the names (not paths) in dir in ascending order.
	List(dir string) ([]string, error)
	// SyncDir makes the names in dir durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on the named file, creating it if necessary. It does not block,
	// and returns ErrLocked if the lock is held. Closing the result or exiting releases the lock.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt and WriteAt follow the contracts of package io: WriteAt returns an
// error for a short write and does not retain p. All methods are safe for concurrent use.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length in bytes.
	Size() (int64, error)
	// Preallocate extends the file to at least size bytes and reserves their blocks, so that later
	// writes below size cannot run out of space. Existing data is kept; added bytes read as zeros.
	Preallocate(size int64) error
	// Datasync makes the content and length durable (fdatasync), but not necessarily other metadata
	// such as timestamps.
	Datasync() error
	// Sync makes content and all metadata of the file durable (fsync). The name needs SyncDir as well.
	Sync() error
}

// Usage is the size of a volume and how much of it an unprivileged process can still write.
type Usage struct{ FreeBytes, TotalBytes int64 }

// Measured is implemented by an FS that can report the Usage of the volume that holds dir.
type Measured interface {
	Usage(dir string) (Usage, error)
}
