package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// cloneSuffix names the file of a clone until it is open. Open removes one that a crash has left.
const cloneSuffix = ".clone"

// Clone copies one of the Store's snapshots into a new Store, which the caller must close. The clone's file is beside
// the database and has no name, so it is freed with the clone, and it is never synced. A clone supports neither
// Install nor Defragment. Calls of Clone must not overlap.
//
// Clone returns ctx's error, an error that wraps ErrDiskFull or ErrCorrupt, or an os error.
func (s *Store) Clone(ctx context.Context, from *DBSnapshot) (*Store, error) {
	if err := s.opts.Pins.Check(); err != nil {
		return nil, err
	}
	path := s.path + cloneSuffix
	defer func() { _ = s.opts.Pins.Remove(path) }() // the next Clone or Open replaces a file that stays
	switch err := writeSnapshot(ctx, from, path); {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case lacksSpace(err):
		return nil, fmt.Errorf("clone: %w: %w", ErrDiskFull, err)
	case err != nil:
		return nil, fmt.Errorf("clone: %w", err)
	}
	clone, err := Open(path, Options{
		MapBytes: s.opts.MapBytes, MaxPendingBytes: s.opts.MaxPendingBytes, Compress: s.opts.Compress, NoSync: true,
	})
	if err != nil {
		return nil, err
	}
	if err := clone.Damage(); err != nil {
		return nil, errors.Join(err, clone.Close(ctx))
	}
	return clone, nil
}

// writeSnapshot writes a snapshot to a new file at path.
func writeSnapshot(ctx context.Context, from *DBSnapshot, path string) error {
	if err := removeStale(path); err != nil { // an earlier clone may still use that file
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = from.WriteTo(interruptibleWriter{file, ctx.Err})
	return errors.Join(err, file.Close())
}

// interruptibleWriter fails once stopped returns an error.
type interruptibleWriter struct {
	to      io.Writer
	stopped func() error
}

func (w interruptibleWriter) Write(data []byte) (int, error) {
	if err := w.stopped(); err != nil {
		return 0, err
	}
	return w.to.Write(data)
}
