//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/holdfastdb/holdfast/services/base/host"
)

const (
	fileMode = 0o600 // the log holds users' data
	dirMode  = 0o700
)

// Exists reports whether path leads to a file or directory. It returns false for any error.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Move renames a file or directory, and syncs the directories of both names.
func Move(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(OS{}.SyncDir(filepath.Dir(to)), OS{}.SyncDir(filepath.Dir(from)))
}

// OS is the operating system's file system. The zero value is ready to use.
type OS struct{}

var _ FS = OS{}

// MkdirAll implements [FS].
func (o OS) MkdirAll(dir string) error {
	switch info, err := os.Stat(dir); {
	case err == nil && info.IsDir():
		return nil
	case err == nil:
		return &fs.PathError{Op: "mkdir", Path: dir, Err: unix.ENOTDIR}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := o.MkdirAll(parent); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return o.SyncDir(parent)
}

// Create implements [FS].
func (OS) Create(name string) (File, error) {
	return openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// Open implements [FS].
func (OS) Open(name string) (File, error) { return openFile(name, os.O_RDWR) }

// OpenReadOnly implements [FS].
func (OS) OpenReadOnly(name string) (File, error) { return openFile(name, os.O_RDONLY) }

// Rename implements [FS].
func (OS) Rename(oldname, newname string) error { return os.Rename(oldname, newname) }

// Remove implements [FS].
func (OS) Remove(name string) error { return os.Remove(name) }

// List implements [FS].
func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// SyncDir implements [FS].
func (OS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Lock implements [FS] with flock, which the kernel releases however the process exits.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	err = retryInterrupted(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) })
	if err == nil {
		return &fileLock{f}, nil
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	return nil, errors.Join(fmt.Errorf("lock %s: %w", name, err), f.Close())
}

type osFile struct{ *os.File }

func openFile(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, fileMode)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Size implements [File].
func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Preallocate implements [File].
func (f osFile) Preallocate(size int64) error {
	have, err := f.Size()
	if err != nil {
		return err
	}
	if have < size {
		err = preallocate(f.File, have, size)
	}
	return pathError("preallocate", f.Name(), err)
}

// Datasync implements [File].
func (f osFile) Datasync() error {
	return pathError("datasync", f.Name(), host.Current().Sync(func() error { return datasync(f.File) }))
}

// writeZeros reserves blocks by writing zeros, for file systems that cannot preallocate.
func writeZeros(f *os.File, from, to int64) error {
	zeros := make([]byte, min(to-from, 1<<20))
	for from < to {
		n, err := f.WriteAt(zeros[:min(to-from, int64(len(zeros)))], from)
		if err != nil {
			return err
		}
		from += int64(n)
	}
	return nil
}

// retryInterrupted retries call for as long as it fails with EINTR.
func retryInterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// fileLock is a held flock.
type fileLock struct{ f *os.File }

// Close unlocks the file explicitly. Closing it is not enough, because a newly forked child process
// shares the open file until it calls exec.
func (l *fileLock) Close() error {
	err := retryInterrupted(func() error { return unix.Flock(int(l.f.Fd()), unix.LOCK_UN) })
	return errors.Join(err, l.f.Close())
}

// AllocatedBytes returns the disk space that a file takes, which is less than its size if it is sparse. It
// returns 0 if the file cannot be examined.
func AllocatedBytes(name string) int64 {
	const blockBytes = 512 // the unit of Blocks on every file system
	var st unix.Stat_t
	if retryInterrupted(func() error { return unix.Stat(name, &st) }) != nil {
		return 0
	}
	return st.Blocks * blockBytes
}
