package export

import (
	"context"
	"errors"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// errStandbyWrites is the reason for the timeline with which a primary's backup takes the bucket back.
var errStandbyWrites = errors.New("the bucket was last written by the backup of this cluster's standby")

// writtenByStandby reports whether a segment is known to be from an unpromoted standby, or the target of a migration,
// that copies the source. It is false for a fenced source, whose standby is being promoted.
func (e *Exporter) writtenByStandby(ctx context.Context, sequence uint64) bool {
	last, err := e.Archive.Segment(ctx, sequence)
	if err != nil || last.CopyOf == (follow.Identity{}) {
		return false
	}
	end, err := e.Archive.End(ctx, sequence)
	if err != nil {
		return false
	}
	end.ClusterID, end.Generation = last.CopyOf.ClusterID, &last.CopyOf.Generation
	ctx, cancel := context.WithTimeout(ctx, e.Source.Client.Wait(checkTimeout))
	defer cancel()
	fenced, err := e.Source.Fenced(ctx)
	return err == nil && !fenced && e.hasHistory(ctx, end)
}

// staleStandby reports whether the source is an unpromoted standby, or the target of a migration, that lacks a
// revision or a part of its first copy. Its timeline would hide newer data, which retention would then delete.
func (e *Exporter) staleStandby(ctx context.Context, revision int64) (bool, error) {
	imported, err := e.Source.Import(ctx)
	if err != nil || !imported.Active() {
		return false, err
	}
	head, err := e.Source.Head(ctx)
	return err == nil && head.GetRevision() < max(revision, imported.FirstComplete), err
}

// skipStandbySegments moves to the end of the log, which the standby's backup has extended. It returns
// archive.ErrTaken if the last segment is not from a standby of the cluster, as after a promotion.
func (l *segmentLog) skipStandbySegments(ctx context.Context, cluster follow.Identity) error {
	return l.retry(ctx, "read the bucket", false, func(ctx context.Context) error {
		sequence, err := l.Archive.Last(ctx, l.at.header.Sequence+1)
		if err != nil {
			return err
		}
		last, err := l.Archive.Segment(ctx, sequence)
		switch {
		case archive.IsFault(err), err == nil && last.CopyOf != cluster:
			return archive.ErrTaken
		case err != nil:
			return err
		}
		l.at.header.Sequence, l.at.header.Timeline = last.Sequence, last.Timeline
		l.appended = time.Now().Round(0) // saves a listing, during which the standby's backup could write again
		return nil
	})
}
