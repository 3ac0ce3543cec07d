package datadir

import (
	"errors"
	"os"
	"path/filepath"
)

func (d Dir) agesPath() string { return filepath.Join(d.Path, "member", "revision-ages") }

// ReadAges returns the data of the last WriteAges, or nil if it cannot be read. The caller must check it for damage.
func (d Dir) ReadAges() []byte {
	data, _ := os.ReadFile(d.agesPath()) // without the file, automatic compaction only waits longer
	return data
}

// WriteAges replaces the stored ages of revisions. A crash leaves either these or earlier ones.
func (d Dir) WriteAges(data []byte) error {
	f, err := os.OpenFile(d.agesPath()+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), d.agesPath())
}
