package replay

import (
	"context"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// changesFrom visits the records after a snapshot, and returns the number of the segment at which it ended.
func (r *Replayer) changesFrom(ctx context.Context, t archive.Timeline, base archive.Snapshot, visit func(follow.Record) error) (uint64, error) {
	next := base.Sequence
	for s, err := range r.Archive.Segments(ctx, t, next) {
		if err != nil {
			return next, err
		}
		for _, record := range s.Records {
			if record.Revision <= base.Revision {
				continue
			}
			if err := visit(record); err != nil {
				return next, err
			}
		}
		next++
	}
	return next, nil
}
