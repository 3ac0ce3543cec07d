package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// editedPath is a file that exists from when a tool's changes to the database are noticed until other members
// have confirmed the content. The checksum shows such changes only at the first start after them.
func (d Dir) editedPath() string { return filepath.Join(d.Path, "member", "edited") }

func (d Dir) recordEdited() error {
	if err := os.WriteFile(d.editedPath(), nil, 0o600); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(filepath.Dir(d.editedPath()))
}

// Edited reports whether a tool has changed the database, and ClearEdited has not been called since.
func (d Dir) Edited() bool { return vfs.Exists(d.editedPath()) }

// ClearEdited records that the content of the database is confirmed.
func (d Dir) ClearEdited() error {
	if err := d.CheckPins(); err != nil {
		return err
	}
	if err := os.Remove(d.editedPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
