package datadir

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// watchInterval bounds how long a member goes on writing to files that its paths no longer lead to.
const watchInterval = 100 * time.Millisecond

// Pin returns new pins of those of the directory's subdirectories that exist.
func (d Dir) Pin() *vfs.Pins {
	d.Pins = &vfs.Pins{}
	d.pin()
	return d.Pins
}

// pin adds the directories that exist by now, and more, to Pins.
func (d Dir) pin(more ...string) {
	if d.Pins != nil {
		d.Pins.Add(append([]string{d.Path, filepath.Join(d.Path, "member"), d.LogDir(), d.SnapDir()}, more...)...)
	}
}

// CheckPins returns the error with which a member exits if its paths no longer lead to the files that it opened.
func (d Dir) CheckPins() error {
	if err := d.Pins.Check(); err != nil {
		return failure.Wrap(failure.Storage, "the data directory is no longer the one that this member opened",
			fmt.Errorf("%w; the member has not changed what is there now, and its latest writes are in the previous files: "+
				"check the mounts, and start it again", err))
	}
	return nil
}

// Watch repeats CheckPins until it fails or ctx ends.
func (d Dir) Watch(ctx context.Context) error {
	for clock.Pause(ctx, clock.Next(watchInterval)) == nil && d.Pins.Check() == nil {
	}
	return d.CheckPins()
}

// Stamp identifies a directory that no member has open, and its data.
type Stamp struct {
	dir  Dir
	data data
}

// data changes when a member's data arrives, also in a directory that keeps or inherits its identity.
type data struct {
	log, database bool
	modifiedNs    int64 // of the database
}

func (d Dir) data() data {
	found := data{log: d.HasLog()}
	if info, err := os.Stat(d.DatabasePath()); err == nil {
		found.database, found.modifiedNs = true, info.ModTime().UnixNano()
	}
	return found
}

// Stamp returns the directory's present stamp.
func (d Dir) Stamp() Stamp {
	d.Pins = d.Pin()
	return Stamp{d, d.data()}
}

// Empty reports whether the directory had neither a log nor a database.
func (s Stamp) Empty() bool { return s.data == data{} }

// Check returns an error that wraps vfs.ErrReplaced if the directory or its data is no longer the stamped one.
// Directories that have been created since count from this call on.
func (s Stamp) Check() error {
	s.dir.pin()
	if err := s.dir.Pins.Check(); err != nil || s.dir.data() == s.data {
		return err
	}
	return fmt.Errorf("the data in %s %w", s.dir.Path, vfs.ErrReplaced)
}
