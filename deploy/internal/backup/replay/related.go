package replay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/deploy/internal/backup/archive"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/internal/scratch"
)

// UnrelatedOwner returns the ID of the cluster whose backup the archive holds. It returns 0 instead if the
// archive has no writes, or if the snapshot's cluster has written a timeline or descends from one.
func (r *Replayer) UnrelatedOwner(ctx context.Context, s *follow.Snapshot, tempDir string) (owner uint64, _ error) {
	timelines, err := r.Archive.Timelines(ctx)
	if err != nil {
		return 0, err
	}
	const firstWrite = 2
	ends, err := r.ends(ctx, timelines, firstWrite)
	if err != nil || slices.ContainsFunc(ends, func(e end) bool { return e.ClusterID == s.ClusterID }) {
		return 0, err
	}
	oldest, err := oldestPut(s)
	if err != nil {
		return 0, err
	}
	for _, e := range slices.Backward(ends) {
		owner = cmp.Or(owner, e.ClusterID)
		if oldest == 0 || oldest > e.LastRevision {
			continue
		}
		// A restore may have gone back to any revision, so the earliest one is the most likely to be shared.
		// The others help if that one is damaged or has no keys.
		revisions := []int64{max(oldest, e.timeline.Snapshots[0].Revision), e.FirstRevision, e.LastRevision}
		for _, revision := range slices.Compact(revisions) {
			descends, err := r.descends(ctx, s, Target{Timeline: e.timeline.ID, Revision: revision}, tempDir)
			if descends || err != nil && !archive.IsFault(err) {
				return 0, err
			}
		}
	}
	return owner, nil
}

// oldestPut returns the revision of the oldest value in a snapshot, or 0 if it has none.
func oldestPut(s *follow.Snapshot) (revision int64, _ error) {
	err := s.Scan(0, s.Revision, func(event *mvccpb.Event, _ int64) error {
		if event.GetKv().GetVersion() == 0 {
			return nil
		}
		revision = event.GetKv().GetModRevision()
		return errEnough
	})
	if errors.Is(err, errEnough) {
		return revision, nil
	}
	return 0, err
}

// descends reports whether a snapshot's keys can follow from those of a target, and include one of them.
func (r *Replayer) descends(ctx context.Context, s *follow.Snapshot, from Target, tempDir string) (bool, error) {
	file, err := scratch.Create(tempDir)
	if err != nil {
		return false, err
	}
	defer file.Close()
	if _, err := r.build(ctx, from, file); err != nil {
		return false, err
	}
	then, err := readKeyspace(file, from.Revision)
	if err != nil {
		return false, err
	}
	now, err := readKeyspace(s.File, max(from.Revision, s.CompactRevision))
	if err != nil {
		return false, err
	}
	for id, version := range now.keys {
		if then.keys[id] == version {
			return now.descendsFrom(then, from.Revision), nil
		}
	}
	return false, nil
}
