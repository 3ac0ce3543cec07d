// Package replay rebuilds past states of a cluster from an archive: as a snapshot file, as a source
// for package history, or as hashes that verify the archive.
package replay

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// Replayer reads an archive. It may be used while a backup is writing to that archive.
type Replayer struct {
	Archive  *archive.Archive
	Logger   *slog.Logger
	Reporter *progress.Reporter

	unpacked []*unpacked // see View
}

// Target is a point in the history. Without a revision or time it is the end of the backup.
type Target struct {
	// Revision selects the moment at which that revision was committed.
	Revision int64
	Time     time.Time
	// Timeline is 0 for the newest timeline that has the point, unless another history has it too.
	Timeline uint32
	// Compact drops the history before the point from a restored file.
	Compact bool
}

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

// checkBefore returns an error unless the target is known to precede r, the first record that it excludes.
// revision is the last one replayed.
func (t Target) checkBefore(r follow.Record, revision int64) error {
	if t.Time.IsZero() || r.Earliest.IsZero() || !t.Time.After(r.Earliest) {
		return nil
	}
	next := fmt.Sprint("revision ", r.Revision)
	if r.Kind != follow.KindRevision {
		next = fmt.Sprintf("a change of leases or users before revision %d", revision+1)
	}
	return &history.UnplacedError{Lowest: revision, Text: fmt.Sprintf("the backup cannot place %s among the changes: "+
		"revision %d was committed before it, and %s at an unknown time between %s and %s",
		t, revision, next, FormatTime(r.Earliest), FormatTime(r.Time))}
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
