// Package datadir owns a member's data directory. It defines the layout, refuses directories that
// belong to etcd or to another member, opens the Raft log and the database, completes what a crash
// interrupted, and implements --force-new-cluster.
//
// Errors are one line each: of kind failure.Config if other flags or permissions would help, and of
// kind failure.Storage for damage.
package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Dir is the location of a data directory, which need not exist.
type Dir struct {
	Path string
	// WALDir is --wal-dir, the directory of the Raft log; "" keeps the log under Path.
	WALDir string
	// EtcdDefault is the directory that etcd would use with the same flags, or "" if --data-dir is set.
	EtcdDefault string
	// LogFS is the file system of the Raft log; nil means the operating system's.
	LogFS vfs.FS
	// SegmentBytes is the size of the log's segments; 0 means the log's default.
	SegmentBytes int64
	// Pins, if set, receives the paths that Open opens, and guards the changes of the log and the database.
	Pins *vfs.Pins
}

// SnapDir returns the directory of the database and of received snapshots.
func (d Dir) SnapDir() string { return filepath.Join(d.Path, "member", "snap") }

// DatabasePath returns the path of the database file.
func (d Dir) DatabasePath() string { return filepath.Join(d.SnapDir(), "db") }

// ForcedPath returns the path of the file that exists if the last start had --force-new-cluster.
func (d Dir) ForcedPath() string { return filepath.Join(d.Path, "member", "forced") }

func (d Dir) logFS() vfs.FS { return d.Pins.Guard(cmp.Or[vfs.FS](d.LogFS, vfs.OS{})) }

// HasLog reports whether the directory holds a Raft log, and so belongs to a member.
func (d Dir) HasLog() bool { return wal.Exists(d.logFS(), d.LogDir()) }

// MemberID returns the ID of the directory's member, or 0 if the log cannot be read. Open reports that.
func (d Dir) MemberID() uint64 {
	owner, _ := wal.ReadMetadata(d.logFS(), d.LogDir())
	return owner.NodeID
}

// Check returns an error if the named member cannot use the directory. It writes nothing.
func (d Dir) Check(name string) error {
	const remedy = " cannot be read: fix its permissions or choose another --data-dir"
	info, err := os.Stat(d.Path)
	switch {
	case os.IsNotExist(err):
		return d.checkUnused(name)
	case err == nil && !info.IsDir():
		return refuse("data directory %s is a file: choose another --data-dir", d.Path)
	case err == nil:
		_, err = os.ReadDir(d.Path)
	}
	if err != nil {
		return failure.Wrap(failure.Config, "data directory "+d.Path+remedy, err)
	}
	// An unreadable log must not be mistaken for a missing one.
	if _, err := d.logFS().List(d.LogDir()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failure.Wrap(failure.Config, "the raft log in "+cmp.Or(d.WALDir, d.Path)+remedy, err)
	}
	if err := cmp.Or(d.checkEtcdDefault(), d.checkEtcdutlLog(), d.checkWALDir()); err != nil {
		return err
	}
	if err := restore.CheckNotInterrupted(d.Path); err != nil || d.HasLog() {
		return err
	}
	return d.checkUnused(name)
}

// Create writes the empty Raft log of a new member. It refuses a directory that has a database but
// no log, because votes and acknowledged writes may have been lost with the log.
func (d Dir) Create(m Member) error {
	switch _, err := os.Stat(d.DatabasePath()); {
	case err == nil:
		return failure.Wrap(failure.Storage, d.Path+" holds a database but no raft log in "+d.LogDir(), errNoLog)
	case !errors.Is(err, fs.ErrNotExist):
		return failure.Wrap(failure.Config, "the database in "+d.Path+" cannot be read: fix its permissions", err)
	}
	clusterID, memberID, err := m.newIdentity()
	if err != nil {
		return err
	}
	if err := (vfs.OS{}).MkdirAll(d.Path); err != nil {
		return failure.Wrap(failure.Config, "data directory "+d.Path+" cannot be created: choose another --data-dir", err)
	}
	log, err := wal.Create(d.logFS(), d.LogDir(), wal.Metadata{
		ClusterID: clusterID, NodeID: memberID, Incarnation: uint64(host.Now().UnixNano()),
	}, wal.Options{SegmentBytes: d.SegmentBytes})
	if err != nil {
		return d.openError("raft log", err)
	}
	if err := log.Close(); err != nil {
		return failure.Wrap(failure.Storage, "the raft log in "+d.Path+" could not be written", err)
	}
	return nil
}

// rebuildHint is the remedy for a damaged database.
const rebuildHint = "choices: remove this member from the cluster, empty its data directory and add it again, so that it copies the data " +
	"from the others; or, if a majority is lost, restore a snapshot on all members, " +
	"which loses the writes made after it; " + restore.CopyAgainHint

// databaseDamage reads the whole database, and returns an error if it is intact neither as Holdfast's nor as etcd's.
func (d Dir) databaseDamage() error {
	database, err := store.OpenForeign(d.DatabasePath())
	if errors.Is(err, store.ErrUnreadable) {
		return err
	} else if err != nil {
		return nil // it is no sign of damage
	}
	defer func() { _ = database.Close() }() // read-only
	has, err := database.Has(schema.Key)
	if err == nil && !has {
		err = fmt.Errorf("%s: %w (bucket %q is missing)", d.DatabasePath(), store.ErrUnreadable, schema.Key)
	}
	return err
}

// openError describes why part ("raft log" or "database") cannot be opened, with the remedy.
func (d Dir) openError(part string, err error) error {
	if errors.Is(err, store.ErrForeign) { // damage can hide Holdfast's bucket too
		err = cmp.Or(d.databaseDamage(), err)
	}
	_, damaged := errors.AsType[*wal.DamageError](err)
	separate := part == "raft log" && d.WALDir != ""
	switch {
	case separate && errors.Is(err, vfs.ErrLocked):
		return refuse("--wal-dir %s is in use by another process: stop that process or choose another directory", d.WALDir)
	case separate && !damaged:
		return failure.Wrap(failure.Config, "the raft log in --wal-dir "+d.WALDir+" cannot be opened", err)
	case errors.Is(err, vfs.ErrLocked), errors.Is(err, store.ErrInUse):
		return refuse("data directory %s is in use by another process: stop that process or choose another --data-dir", d.Path)
	case errors.Is(err, fs.ErrPermission):
		return failure.Wrap(failure.Config, fmt.Sprintf("the %s in %s cannot be opened: fix the permissions or choose another --data-dir", part, d.Path), err)
	case errors.Is(err, store.ErrForeign):
		return refuse("the database in %s was not written by Holdfast, but the log in %s was: if etcdutl has restored "+
			"the database, that log is from before the restore, so move its files elsewhere and put those of %s in "+
			`their place; otherwise save a snapshot from the running etcd and use "holdfast snapshot restore"`,
			d.Path, d.LogDir(), logElsewhere)
	case errors.Is(err, store.ErrCorrupt), errors.Is(err, store.ErrUnreadable):
		return failure.Wrap(failure.Storage, "refusing to start", fmt.Errorf("%w; %s", err, rebuildHint))
	case damaged:
		return failure.Wrap(failure.Storage, "the "+part+" is damaged", err)
	}
	return failure.Wrap(failure.Storage, fmt.Sprintf("the %s in %s cannot be opened", part, d.Path), err)
}

// RemovedError returns the error with which the directory's member exits after its removal.
func (d Dir) RemovedError(id uint64) error {
	paths := d.Path
	if d.WALDir != "" {
		paths += " and its --wal-dir " + d.WALDir
	}
	rejoin := "under a new ID if it should rejoin"
	if state, _ := d.ReadJoinState(); state.Learner { // the directory is the last record of that role
		rejoin = `with "member add --learner" before you restart it, or it may rejoin as a voter`
	}
	return failure.New(failure.Removed, fmt.Sprintf(
		"member %x was removed from the cluster: remove its data directory %s, and add it again %s", id, paths, rejoin))
}

func refuse(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...))
}
