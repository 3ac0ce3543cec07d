package archive

import (
	"context"
	"slices"
	"time"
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
