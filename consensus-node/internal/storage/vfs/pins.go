package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
)

// ErrReplaced is wrapped by the errors of [Pins].
var ErrReplaced = errors.New("was replaced, moved or deleted while in use")

// Pins records which files and directories some paths lead to, and refuses to change anything by name once one leads
// elsewhere: after a mount over it, a move or a deletion. Open files still are the old ones then, but a name would
// reach another's data.
//
// A replacement can slip in between a check and its operation. That can at most create a temporary file, because a
// file is renamed into place only after another check, and the source of a rename does not exist in a new directory.
// Pins keeps no file open, so a pinned file that the caller does not keep open may pass its identity on to a new one.
//
// A nil Pins permits everything, except Add. All methods are safe for concurrent use.
type Pins struct {
	mu     sync.Mutex
	pinned []pin
	err    error
}

type pin struct {
	path string
	info fs.FileInfo
}

// Add pins those of the paths that exist and are not pinned yet.
func (p *Pins) Add(paths ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && p.find(path) < 0 {
			p.pinned = append(p.pinned, pin{absolute(path), info})
		}
	}
}

func (p *Pins) find(path string) int {
	path = absolute(path)
	return slices.IndexFunc(p.pinned, func(pinned pin) bool { return pinned.path == path })
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// Check returns an error that wraps ErrReplaced if a pinned path leads elsewhere, or has done so at an earlier check.
// A path that cannot be examined passes: an operation on it fails by itself.
func (p *Pins) Check() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.check()
}

func (p *Pins) check() error {
	for _, pinned := range p.pinned {
		if p.err != nil {
			break
		}
		now, err := os.Stat(pinned.path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || err == nil && !os.SameFile(now, pinned.info) {
			p.err = fmt.Errorf("%s %w", pinned.path, ErrReplaced)
		}
	}
	return p.err
}

// Rename is os.Rename after a Check. If newname is pinned, the pin moves to the renamed file.
func (p *Pins) Rename(oldname, newname string) error {
	if p == nil {
		return os.Rename(oldname, newname)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.check(); err != nil {
		return err
	}
	info, err := os.Stat(oldname)
	if err == nil {
		err = os.Rename(oldname, newname)
	}
	if i := p.find(newname); err == nil && i >= 0 {
		p.pinned[i].info = info
	}
	return err
}

// Remove is os.Remove after a Check.
func (p *Pins) Remove(name string) error { return pinnedFS{OS{}, p}.Remove(name) }

// Guard returns fsys with a Check before each call that can change something by name.
func (p *Pins) Guard(fsys FS) FS {
	if p == nil {
		return fsys
	}
	return pinnedFS{fsys, p}
}

type pinnedFS struct {
	FS
	pins *Pins
}

func (g pinnedFS) do(change func(string) error, name string) error {
	if err := g.pins.Check(); err != nil {
		return err
	}
	return change(name)
}

func (g pinnedFS) open[T any](open func(string) (T, error), name string) (none T, _ error) {
	if err := g.pins.Check(); err != nil {
		return none, err
	}
	return open(name)
}

func (g pinnedFS) MkdirAll(dir string) error        { return g.do(g.FS.MkdirAll, dir) }
func (g pinnedFS) Remove(name string) error         { return g.do(g.FS.Remove, name) }
func (g pinnedFS) SyncDir(dir string) error         { return g.do(g.FS.SyncDir, dir) }
func (g pinnedFS) Create(name string) (File, error) { return g.open(g.FS.Create, name) }

func (g pinnedFS) Open(name string) (File, error) { return g.open(g.FS.Open, name) }

func (g pinnedFS) Lock(name string) (io.Closer, error) { return g.open(g.FS.Lock, name) }

func (g pinnedFS) Rename(oldname, newname string) error {
	return g.do(func(name string) error { return g.FS.Rename(name, newname) }, oldname)
}

// Usage implements Measured if the guarded file system does.
func (g pinnedFS) Usage(dir string) (Usage, error) {
	if measured, ok := g.FS.(Measured); ok {
		return measured.Usage(dir)
	}
	return Usage{}, errors.ErrUnsupported
}
