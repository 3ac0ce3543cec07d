// Package replay rebuilds past states of a cluster from an archive: as a snapshot file, as keys put back
// into a running cluster, or as hashes that verify the archive.
package replay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/deploy/internal/backup/archive"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
)

// Replayer reads an archive. It may be used while a backup is writing to that archive.
type Replayer struct {
	Archive  *archive.Archive
	Logger   *slog.Logger
	Reporter *progress.Reporter
}

// Target is a point in the history. Without a revision or time it is the end of the backup.
type Target struct {
	// Revision selects the moment at which that revision was committed.
	Revision int64
	Time     time.Time
	// Timeline is 0 for the newest timeline that has the point.
	Timeline uint32
}

// ErrEmpty is returned for a bucket without a snapshot.
var ErrEmpty = errors.New("the bucket holds no backup")

const seeList = `; "holdfast backup list" shows what can be restored`

func (t Target) String() string {
	switch {
	case t.Revision != 0:
		return fmt.Sprint("revision ", t.Revision)
	case !t.Time.IsZero():
		return FormatTime(t.Time)
	}
	return "the latest state"
}

// FormatTime returns a time in the form that --time accepts.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }

// follows reports whether the target is no earlier than the snapshot.
func (t Target) follows(s archive.Snapshot) bool {
	return (t.Revision == 0 || s.Revision <= t.Revision) && (t.Time.IsZero() || !s.Time.After(t.Time))
}

// excludes reports whether a record lies beyond the target. revision is the last one replayed, and revoking
// is set if r is the lease revocation that caused that revision, which is never excluded.
func (t Target) excludes(r follow.Record, revision int64, revoking bool) bool {
	return !revoking && (t.Revision != 0 && revision >= t.Revision || !t.Time.IsZero() && r.Time.After(t.Time))
}

// bases returns the snapshots from which to replay, best first.
func (t Target) bases(timeline archive.Timeline) []archive.Snapshot {
	// A snapshot at the target revision comes last, because it may include lease and auth changes made after
	// that revision was committed.
	var earlier, same []archive.Snapshot
	for _, s := range timeline.Snapshots {
		if s.Revision == t.Revision {
			same = append(same, s)
		} else if t.follows(s) {
			earlier = append(earlier, s)
		}
	}
	slices.Reverse(earlier)
	return append(earlier, same...)
}

// choose returns the timeline from which to restore the target.
func (r *Replayer) choose(ctx context.Context, t Target) (archive.Timeline, error) {
	all, err := r.Archive.Timelines(ctx)
	if err == nil && len(all) == 0 {
		err = ErrEmpty
	}
	if err != nil {
		return archive.Timeline{}, err
	}
	all = slices.DeleteFunc(all, func(c archive.Timeline) bool {
		return t.Timeline != 0 && c.ID != t.Timeline || !t.follows(c.Snapshots[0])
	})
	if len(all) == 0 && t.Timeline != 0 {
		return archive.Timeline{}, fmt.Errorf("timeline %d has no snapshot from before %s%s", t.Timeline, t, seeList)
	} else if len(all) == 0 {
		return archive.Timeline{}, fmt.Errorf("the backup begins after %s%s", t, seeList)
	}
	slices.Reverse(all)
	if t.Revision == 0 || len(all) == 1 {
		return all[0], nil
	}
	holding, err := r.holding(ctx, all, t.Revision)
	if len(holding) > 1 {
		r.Logger.WarnContext(ctx, "several timelines may have this revision; using the newest unless --timeline names another",
			"timeline", holding[0].ID, "other_timeline", holding[1].ID)
	}
	return append(holding, all[0])[0], err
}

// holding returns the timelines that reach the revision, or that might if they were not damaged.
func (r *Replayer) holding(ctx context.Context, timelines []archive.Timeline, revision int64) (found []archive.Timeline, _ error) {
	for _, timeline := range timelines {
		ranges, err := r.Archive.Ranges(ctx, timeline.From(len(timeline.Snapshots)-1))
		if err != nil {
			return nil, err
		}
		if ranges[0].LastRevision >= revision || ranges[0].Fault != nil {
			found = append(found, timeline)
		}
	}
	return found, nil
}
