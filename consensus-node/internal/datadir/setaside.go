package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

const setAsidePrefix = "set-aside-"

// errNoLog marks a directory that has a database and no log.
var errNoLog = errors.New("put the log back, set --wal-dir to where it is, or remove this member and add it again " +
	"with an empty --data-dir; " + restoreAloneHint)

// Damaged reports whether err says that stored data is invalid, incomplete or rejected, and not that the disk, its
// permissions or the release are at fault.
func Damaged(err error) bool {
	_, log := errors.AsType[*wal.DamageError](err)
	_, mismatch := errors.AsType[*raftnode.StartError](err)
	return log || mismatch || errors.Is(err, store.ErrCorrupt) || errors.Is(err, errNoLog) || errors.Is(err, errRejected)
}

// SetAside moves the member's data into a new subdirectory, which is itself a data directory, and returns its path.
// A log in WALDir moves to a subdirectory of that. An interrupted call leaves a directory that is Damaged.
func (d Dir) SetAside(now time.Time) (string, error) {
	if d.HasLog() {
		lock, err := wal.LockStopped(d.logFS(), d.LogDir())
		if err != nil {
			return "", d.openError("raft log", err)
		}
		defer lock.Close()
	}
	name := setAsidePrefix + now.UTC().Format("20060102T150405.000Z")
	err := moveInto(d.WALDir, name, func(e fs.DirEntry) bool { return e.Type().IsRegular() })
	if err == nil {
		err = moveInto(d.Path, name, func(e fs.DirEntry) bool { return e.Name() == "member" })
	}
	if err != nil {
		return "", failure.Wrap(failure.Storage, "the data in "+d.Path+" could not be set aside", err)
	}
	return filepath.Join(d.Path, name), nil
}

// moveInto moves the selected entries of dir, which need not exist, into its subdirectory name.
func moveInto(dir, name string, selected func(fs.DirEntry) bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = vfs.OS{}.MkdirAll(filepath.Join(dir, name))
	}
	for _, entry := range entries {
		if err == nil && selected(entry) {
			err = vfs.Move(filepath.Join(dir, entry.Name()), filepath.Join(dir, name, entry.Name()))
		}
	}
	return err
}

// SetAsidePaths returns the subdirectories that SetAside has created, oldest first.
func (d Dir) SetAsidePaths() (paths []string) {
	entries, _ := os.ReadDir(d.Path) // Check reports errors
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), setAsidePrefix) {
			paths = append(paths, filepath.Join(d.Path, entry.Name()))
		}
	}
	return paths
}
