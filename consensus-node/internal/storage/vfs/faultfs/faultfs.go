// Package faultfs is an in-memory file system for tests that simulates disk failures.
//
// It models the page cache, which processes see, separately from the disk, which survives a power
// failure. A write reaches the disk on a successful Datasync or Sync. At a power failure, each
// unsynced write is independently kept, lost or torn at 512-byte sectors, and each directory change
// since the last SyncDir is kept or lost, as determined by the seed. A failed Sync drops the dirty
// pages as Linux does: they stay visible and a later Sync succeeds, but they do not survive a power
// failure.
//
// Directories are always durable, because MkdirAll syncs. The zero [Fault] means no fault.
package faultfs

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"sync"
	"syscall"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

var (
	// ErrPowerCut is returned by every call between a power failure and Restart, and permanently by
	// handles that were opened before the failure.
	ErrPowerCut = errors.New("faultfs: power is cut")
	// ErrFault is a generic error for injected faults.
	ErrFault = errors.New("faultfs: injected fault")
)

// Kind identifies a mutating call.
type Kind string

// The mutating calls. Faults can be injected into them, and CutAfter counts them.
const (
	KindCreate      Kind = "create"
	KindWrite       Kind = "write"
	KindPreallocate Kind = "preallocate"
	KindSync        Kind = "sync"
	KindRename      Kind = "rename"
	KindRemove      Kind = "remove"
	KindSyncDir     Kind = "syncdir"
)

// Op describes a call for the fault function. Size is the length of a write or the new length of
// the file.
type Op struct {
	Kind      Kind
	Name      string
	Off, Size int64
}

// Fault describes how a call fails. Short is the number of bytes that a failing write still writes.
type Fault struct {
	Err   error
	Short int64
}

// FS is the fault-injecting file system. Create one with [New].
type FS struct {
	mu       sync.Mutex
	rng      *rand.Rand
	dirs     map[string]bool
	names    map[string]*inode // files as processes see them
	disk     map[string]*inode // files that survive a power failure
	moves    []move            // changes to names that are not yet in disk
	locks    map[string]*lock
	epoch    int // handles from an earlier epoch are invalid
	off      bool
	left     int // calls until the power failure; negative if none is scheduled
	capacity int64
	fault    func(Op) Fault
	fork     func(*FS) // nil if no fork is scheduled
	forkLeft int       // calls until the fork
	forkSeed uint64
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system whose random choices depend only on seed.
func New(seed uint64) *FS {
	return &FS{
		rng: rand.New(rand.NewPCG(seed, 0x66617573)), dirs: map[string]bool{}, names: map[string]*inode{},
		disk: map[string]*inode{}, locks: map[string]*lock{}, left: -1, capacity: -1,
	}
}

// SetFault installs a function that is consulted before each mutating call; nil removes it. The
// function runs with the file system's lock held.
func (f *FS) SetFault(fault func(Op) Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

// SetCapacity limits the total length of all files in bytes. Calls that would exceed it fail with
// ENOSPC. A negative size means no limit.
func (f *FS) SetCapacity(size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.capacity = size
}

// CutAfter lets n more mutating calls complete and cuts the power during the next one.
func (f *FS) CutAfter(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left = n
}

// step counts a mutating call and returns its injected fault, if any. The caller must hold mu.
func (f *FS) step(op Op) (Fault, error) {
	if f.off {
		return Fault{}, ErrPowerCut
	}
	f.forkIfDue()
	if f.left == 0 {
		f.off = true
		return Fault{Short: op.Size}, ErrPowerCut // an interrupted write may still reach the disk
	}
	if f.left > 0 {
		f.left--
	}
	if f.fault != nil {
		if fault := f.fault(op); fault.Err != nil {
			return fault, fault.Err
		}
	}
	return Fault{}, nil
}

// checkSpace returns ENOSPC if growing the files by n bytes would exceed the capacity.
func (f *FS) checkSpace(n int64) error {
	if f.capacity < 0 || n <= 0 {
		return nil
	}
	for _, node := range f.names {
		n += int64(len(node.cache))
	}
	if n > f.capacity {
		return syscall.ENOSPC
	}
	return nil
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
