package archive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
)

// deleteBatch is S3's limit on the objects in one request.
const deleteBatch = 1000

// Prune deletes the objects that no restore to cutoff or later needs, and returns their number.
//
// It keeps the newest snapshot from before cutoff, all later ones, and every segment from the first of
// them on. It deletes snapshots before their segments, so an interruption leaves no snapshot without
// them. It is safe beside a writer and beside another Prune.
func (a *Archive) Prune(ctx context.Context, cutoff time.Time) (deleted int, _ error) {
	snapshots, err := a.Snapshots(ctx)
	if err != nil || len(snapshots) == 0 {
		return 0, err
	}
	// Everything from the first snapshot newer than cutoff on is kept, even if a clock jump has given a later
	// snapshot an older time.
	young := slices.IndexFunc(snapshots, func(s Snapshot) bool { return s.Time.After(cutoff) })
	if young < 0 {
		young = len(snapshots)
	}
	kept := max(young-1, 0)
	for _, s := range snapshots[:kept] {
		if err := a.Bucket.Delete(ctx, s.Name()); err != nil {
			return deleted, err
		}
		deleted++
	}
	if young == 0 { // keep all segments: an earlier timeline's first snapshot may still be uploading
		return 0, nil
	}
	for {
		names, err := a.segmentsBefore(ctx, snapshots[kept].Sequence)
		if err != nil || len(names) == 0 {
			return deleted, err
		}
		if err := a.Bucket.Delete(ctx, names...); err != nil {
			return deleted, err
		}
		deleted += len(names)
	}
}

// segmentsBefore returns the names of up to deleteBatch segments below limit.
func (a *Archive) segmentsBefore(ctx context.Context, limit uint64) (names []string, _ error) {
	for sequence, err := range a.sequences(ctx, 1) {
		if err != nil || sequence >= limit || len(names) == deleteBatch {
			return names, err
		}
		names = append(names, SegmentName(sequence))
	}
	return names, nil
}

// Sweep deletes the unfinished uploads and probes that last changed before cutoff.
func (a *Archive) Sweep(ctx context.Context, cutoff time.Time) error {
	for object, err := range a.Bucket.List(ctx, bucket.Unfinished, "") {
		ours := strings.HasPrefix(object.Name, probePrefix) || strings.HasPrefix(object.Name, bucket.Unfinished+"/"+bucket.UploadPrefix)
		if err == nil && ours && object.Modified.Before(cutoff) {
			err = a.Bucket.Delete(ctx, object.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// AbortUploads discards the snapshot uploads that have not finished, including those in progress.
func (a *Archive) AbortUploads(ctx context.Context) error {
	return a.Bucket.AbortUploads(ctx, snapshotsDir)
}

// Pruned reports whether err is about a missing object that Prune has deleted: one that precedes the oldest
// snapshot that is left. listed holds the snapshots that the caller knows of.
func (a *Archive) Pruned(ctx context.Context, err error, listed []Snapshot) (bool, error) {
	fault, ok := errors.AsType[*Fault](err)
	if !ok || !errors.Is(fault, ErrMissing) {
		return false, nil
	}
	left, err := a.Snapshots(ctx)
	if err != nil || len(left) == 0 {
		return false, err
	}
	if i := slices.IndexFunc(listed, func(s Snapshot) bool { return s.Name() == fault.Name }); i >= 0 {
		return compareSnapshots(listed[i], left[0]) < 0, nil
	}
	return fault.Name < SegmentName(left[0].Sequence), nil
}
