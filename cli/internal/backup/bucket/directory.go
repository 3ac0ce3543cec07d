package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// directory is a bucket in a file system. An object is written and synced under a temporary name and
// then hard-linked, which fails if the name is taken.
type directory string

// Unfinished is the directory of the temporary files. A crash can leave one behind.
const Unfinished = "unfinished"

// UploadPrefix begins the names of a directory bucket's files in Unfinished.
const UploadPrefix = "upload-"

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

func (d directory) Create(_ context.Context, name string, data []byte) error {
	return d.store(name, bytes.NewReader(data), os.Link)
}

func (d directory) Upload(_ context.Context, name string, file *os.File) error {
	return d.store(name, io.NewSectionReader(file, 0, math.MaxInt64), os.Rename)
}

func (d directory) store(name string, data io.Reader, publish func(from, to string) error) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EROFS) {
			err = fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}()
	parent := filepath.Dir(d.path(name))
	if err := makeDir(d.path(Unfinished)); err != nil {
		return err
	}
	file, err := os.CreateTemp(d.path(Unfinished), UploadPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(file.Name()) }() // it has been published or is useless
	_, err = io.Copy(file, data)
	if err := errors.Join(err, file.Sync(), file.Close(), makeDir(parent)); err != nil {
		return err
	}
	// An existing object is synced too: it may come from an attempt whose sync failed.
	published := publish(file.Name(), d.path(name))
	if err := SyncDir(parent); err != nil {
		return err
	}
	return published
}

// makeDir creates a directory and its parents durably.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(dir) == dir {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return SyncDir(filepath.Dir(dir))
}

// SyncDir makes the entries of a directory durable.
func SyncDir(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func (directory) AbortUploads(context.Context, string) error { return nil }

func (directory) VersionRule() string { return "" }

func (d directory) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return os.Open(d.path(name))
}

func (d directory) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := fs.WalkDir(os.DirFS(string(d)), dir, func(name string, entry fs.DirEntry, err error) error {
			var info fs.FileInfo
			if err == nil && !entry.IsDir() && name > after {
				info, err = entry.Info()
			}
			switch {
			case errors.Is(err, fs.ErrNotExist): // not created yet, or just deleted
			case err != nil:
				return err
			case entry.IsDir() && name < after && !strings.HasPrefix(after, name):
				return fs.SkipDir
			case info != nil && !yield(Object{name, info.Size(), info.ModTime()}, nil):
				return fs.SkipAll
			}
			return ctx.Err()
		})
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			err = fmt.Errorf("%w: %s: %w", ErrRefused, d, err)
		}
		if err != nil {
			yield(Object{}, err)
		}
	}
}

func (d directory) Delete(_ context.Context, names ...string) error {
	for _, name := range names {
		if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if strings.Count(name, "/") > 1 {
			_ = os.Remove(filepath.Dir(d.path(name))) // fails unless that was its last object
		}
	}
	return nil
}
