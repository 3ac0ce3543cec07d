package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
)

// ErrTaken is returned by Append if another writer has extended the log.
var ErrTaken = errors.New("another instance is writing to the bucket")

// Append stores an encoded segment. After an error other than ErrTaken, repeat it with the same data.
func (a *Archive) Append(ctx context.Context, sequence uint64, data []byte) error {
	err := a.Bucket.Create(ctx, SegmentName(sequence), data)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	stored, err := a.read(ctx, sequence) // an earlier attempt may have succeeded unnoticed
	if err == nil && !bytes.Equal(stored, data) {
		return ErrTaken
	}
	return err
}

const probePrefix = bucket.Unfinished + "/probe-"

// Probe returns an error unless the bucket can be written, read and listed, and refuses to overwrite an object.
// Some S3-compatible services ignore the condition, and two writers would then corrupt the log.
func (a *Archive) Probe(ctx context.Context) error {
	name := probePrefix + rand.Text()
	if err := a.Bucket.Create(ctx, name, []byte("first")); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	defer func() { _ = a.Bucket.Delete(ctx, name) }() // may fail: only retention requires permission to delete
	switch err := a.Bucket.Create(ctx, name, []byte("second")); {
	case err == nil:
		return fmt.Errorf("%w: the service ignores If-None-Match, so two instances could overwrite each other's segments", bucket.ErrRefused)
	case !errors.Is(err, fs.ErrExist):
		return err
	}
	if _, err := bucket.Read(ctx, a.Bucket, name); err != nil {
		return err
	}
	_, err := a.Snapshots(ctx)
	return err
}
