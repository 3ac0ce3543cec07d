package world

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// directoryFlags name the directories that a program changes.
var directoryFlags = []string{"--data-dir", "--wal-dir", "--to"}

// files lets the world take a process's directories away from it. The process reaches each of them through
// a symbolic link of its own to the parent directory.
type files struct {
	dir string
	// paths are the directories. The link to the parent of paths[i] is named i.
	paths []string
	// spellings has pairs of a path as the process sees it, and the real one.
	spellings []string
}

// newFiles returns the arguments with the directories replaced.
func newFiles(scratch string, args []string) (f *files, _ []string, err error) {
	f, args = &files{}, slices.Clone(args)
	if f.dir, err = os.MkdirTemp(scratch, "process-"); err != nil {
		return nil, nil, err
	}
	for i, arg := range args {
		flag, path, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(args) {
			i, path = i+1, args[i+1]
		}
		if !slices.Contains(directoryFlags, flag) || !filepath.IsAbs(path) || !exists(filepath.Dir(path)) {
			continue
		}
		link := f.link(len(f.paths))
		if err := os.Symlink(filepath.Dir(path), link); err != nil {
			return nil, nil, err
		}
		args[i] = strings.TrimSuffix(args[i], path) + filepath.Join(link, filepath.Base(path))
		f.paths, f.spellings = append(f.paths, path), append(f.spellings, link, filepath.Dir(path))
	}
	return f, args, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func (f *files) link(i int) string { return filepath.Join(f.dir, strconv.Itoa(i)) }

func (f *files) detached(i int) string { return f.link(i) + ".detached" }

// detach moves the directories, with the files that the process has open and locked, to where only the
// process finds them. It leaves copies in their place.
func (f *files) detach() error {
	for i, path := range f.paths {
		if err := errors.Join(os.Mkdir(f.detached(i), 0o700), os.Remove(f.link(i)), os.Symlink(f.detached(i), f.link(i))); err != nil {
			return err
		}
		if !exists(path) {
			continue
		}
		moved := filepath.Join(f.detached(i), filepath.Base(path))
		if err := os.Rename(path, moved); err != nil {
			return err
		}
		if output, err := exec.Command("cp", "-a", moved, path).CombinedOutput(); err != nil { // it keeps the log's files sparse
			return fmt.Errorf("%w: %s", err, output)
		}
	}
	return nil
}

// release removes the links and the detached directories, once the program has returned.
func (f *files) release() { _ = os.RemoveAll(f.dir) }
