package replay

import (
	"bytes"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// Changes calls visit for each change of a key with the prefix, oldest first, in one timeline or for 0 in all.
// After a missing or damaged segment it continues from the next snapshot, and returns the problems at the end.
func (r *Replayer) Changes(ctx context.Context, timeline uint32, prefix []byte, visit func(timeline uint32, r follow.Record, e *mvccpb.Event) error) error {
	all, err := r.Archive.Timelines(ctx)
	if err != nil {
		return err
	}
	if all, err = selectTimeline(all, timeline); err != nil {
		return err
	}
	var problems []error
	for _, t := range all {
		var reached uint64 // the segment at which the last read ended
		for _, base := range t.Snapshots {
			if base.Sequence <= reached {
				continue
			}
			reached, err = r.changesFrom(ctx, t, base, func(record follow.Record) error {
				for _, event := range record.Events {
					if !bytes.HasPrefix(event.GetKv().GetKey(), prefix) {
						continue
					}
					if err := visit(t.ID, record, event); err != nil {
						return err
					}
				}
				return nil
			})
			if problems = append(problems, err); err != nil && !archive.IsFault(err) {
				return err
			}
		}
	}
	return errors.Join(problems...)
}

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
