// Package archive is the layout of a backup in a bucket: the names of segments and snapshots, reading
// them in order, the ranges that they can restore, and retention.
//
// Segments form one log, numbered from 1. A segment's name depends only on its number and is created
// exclusively, so of two writers exactly one extends the log; there is no lock to expire. A timeline
// is a run of segments without a gap in the history. A snapshot's name says at which segment its replay
// starts. No object is ever modified, and there is no index that could disagree with the objects.
package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
)

// Archive is a backup in a bucket.
type Archive struct {
	Bucket bucket.Bucket
	// Keys is nil without encryption.
	Keys *segment.Keys
}

const (
	segmentsDir  = "segments"
	snapshotsDir = "snapshots"
	// segmentsPerDir keeps the directories of a file system small.
	segmentsPerDir = 10_000
	snapshotFormat = snapshotsDir + "/%012d-t%d-r%d-%d.snap"
)

// SegmentName returns the object name of a segment.
func SegmentName(sequence uint64) string {
	return fmt.Sprintf("%s/%08d/%012d.seg", segmentsDir, sequence/segmentsPerDir, sequence)
}

// sequences yields the numbers of the stored segments from first on. Other objects are ignored.
func (a *Archive) sequences(ctx context.Context, first uint64) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		for object, err := range a.Bucket.List(ctx, segmentsDir, SegmentName(max(first, 1)-1)) {
			sequence, _ := strconv.ParseUint(strings.TrimSuffix(path.Base(object.Name), ".seg"), 10, 64) // checked below
			if (err != nil || SegmentName(sequence) == object.Name) && !yield(sequence, err) {
				return
			}
		}
	}
}

// Last returns the number of the last segment, or 0 if there is none at or after first.
func (a *Archive) Last(ctx context.Context, first uint64) (last uint64, _ error) {
	for sequence, err := range a.sequences(ctx, first) {
		if err != nil {
			return 0, err
		}
		last = sequence
	}
	return last, nil
}

// next returns the number of the first segment at or after first, or 0.
func (a *Archive) next(ctx context.Context, first uint64) (uint64, error) {
	for sequence, err := range a.sequences(ctx, first) {
		return sequence, err
	}
	return 0, nil
}

// Snapshot describes a stored snapshot.
type Snapshot struct {
	// Sequence is the number of the segment at which a replay from this snapshot starts. That segment holds a
	// full copy of the leases and users from no later than Revision.
	Sequence uint64
	Timeline uint32
	Revision int64
	// Time is later than every change in the snapshot.
	Time time.Time
	// Size is the size of the object in bytes.
	Size int64
}

// Name returns the snapshot's object name.
func (s Snapshot) Name() string {
	return fmt.Sprintf(snapshotFormat, s.Sequence, s.Timeline, s.Revision, s.Time.UnixNano())
}

// Snapshots returns the stored snapshots, oldest first.
func (a *Archive) Snapshots(ctx context.Context) (all []Snapshot, _ error) {
	for object, err := range a.Bucket.List(ctx, snapshotsDir, "") {
		if err != nil {
			return nil, err
		}
		s, nanoseconds := Snapshot{Size: object.Size}, int64(0)
		_, err = fmt.Sscanf(object.Name, snapshotFormat, &s.Sequence, &s.Timeline, &s.Revision, &nanoseconds)
		if s.Time = time.Unix(0, nanoseconds); err == nil && s.Name() == object.Name {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, compareSnapshots)
	return all, nil
}

// Tail returns the newest snapshot, which is zero if there is none, and the number of the last segment. That number
// is at least the snapshot's own, even if the segment is lost. The search ignores the segments before first.
func (a *Archive) Tail(ctx context.Context, first uint64) (newest Snapshot, last uint64, _ error) {
	snapshots, err := a.Snapshots(ctx)
	if err != nil {
		return newest, 0, err
	}
	if len(snapshots) > 0 {
		newest = snapshots[len(snapshots)-1]
	}
	last, err = a.Last(ctx, max(first, newest.Sequence))
	return newest, max(last, newest.Sequence), err
}

func compareSnapshots(a, b Snapshot) int {
	return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
}

// Timeline is a part of an archive whose segments have no gap in the cluster's history.
type Timeline struct {
	ID uint32
	// Snapshots is not empty, and is sorted oldest first.
	Snapshots []Snapshot
	// Limit is the number of a segment of a later timeline, before which reading stops, or 0 if none is known.
	Limit uint64
}

// ErrEmpty is returned for a bucket without a snapshot.
var ErrEmpty = errors.New("the bucket holds no backup")

// Timelines returns the timelines that have a snapshot, oldest first, or ErrEmpty if there is none.
func (a *Archive) Timelines(ctx context.Context) (all []Timeline, _ error) {
	snapshots, err := a.Snapshots(ctx)
	if len(snapshots) == 0 {
		return nil, cmp.Or(err, ErrEmpty)
	}
	for _, s := range snapshots {
		if n := len(all); n == 0 || all[n-1].ID != s.Timeline {
			if all = append(all, Timeline{ID: s.Timeline}); n > 0 {
				all[n-1].Limit = s.Sequence
			}
		}
		last := &all[len(all)-1]
		last.Snapshots = append(last.Snapshots, s)
	}
	return all, nil
}

func (t Timeline) within(sequence uint64) bool { return t.Limit == 0 || sequence < t.Limit }
