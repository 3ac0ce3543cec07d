package etcddir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

func memberDirOf(dir string) string { return filepath.Join(dir, "member") }
func walDirOf(dir string) string    { return filepath.Join(dir, "member", "wal") }
func logDirOf(dir string) string    { return filepath.Join(dir, "member", "log") }
func snapDirOf(dir string) string   { return filepath.Join(dir, "member", "snap") }

// lockDir keeps other conversions out of a data directory until the caller closes the file.
func lockDir(dir string) (*os.File, error) {
	lock, err := os.Open(dir)
	if err != nil {
		return nil, failure.Wrap(failure.Config, "the data directory cannot be opened", err)
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		return lock, nil
	}
	lock.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, refuse("data directory %s is in use by another process: wait until it has been converted", dir)
	}
	return nil, failure.Wrap(failure.Storage, "data directory "+dir+" cannot be locked", err)
}

// hasEtcdWAL reports whether a data directory, which need not exist, has a WAL segment of etcd.
func hasEtcdWAL(dir string) (bool, error) {
	_, err := etcdwal.Segments(walDirOf(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// move renames a file durably, unless an earlier attempt has moved it.
func move(from, to string) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) && vfs.Exists(to) {
		return vfs.OS{}.SyncDir(filepath.Dir(to))
	}
	return vfs.Move(from, to)
}

// forEachFile calls fn with each name in dir. A missing directory has no files.
func forEachFile(dir string, fn func(name string) error) error {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, file := range files {
		err = errors.Join(err, fn(file.Name()))
	}
	return err
}
