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

// UnrelatedOwner returns the ID of the cluster whose backup the archive holds. It returns 0 instead if the archive has
// no writes, or if the snapshot's cluster continues a timeline: its origin has that generation, or its keys
// descend from the timeline's. An equal cluster ID proves nothing, because one configuration always gives the same.
func (r *Replayer) UnrelatedOwner(ctx context.Context, s *follow.Snapshot, origin follow.Origin, tempDir string,
) (owner uint64, _ error) {
	timelines, err := r.Archive.Timelines(ctx)
	if err != nil {
		return 0, err
	}
	const firstWrite = 2
	ends, err := r.ends(ctx, timelines, firstWrite)
	if err != nil {
		return 0, err
	}
	generations := make([]uint64, len(ends))
	for i, e := range ends {
		generations[i], err = r.generationOf(ctx, e.timeline)
		if err != nil || generations[i] != 0 && slices.Contains(origin.Generations, generations[i]) {
			return 0, err
		}
	}
	oldest, err := oldestPut(s)
	if err != nil {
		return 0, err
	}
	for i, e := range slices.Backward(ends) {
		owner = cmp.Or(owner, e.ClusterID)
		// A cluster that began empty has only its own writes, even if a script has made the same ones on both.
		if generations[i] != 0 && origin.BeganEmpty {
			continue
		}
		switch descends, err := r.descendsFromTimeline(ctx, s, oldest, e, tempDir); {
		case descends, err != nil && !archive.IsFault(err):
			return 0, err
		case err != nil && generations[i] == 0 && e.ClusterID == s.ClusterID:
			return 0, nil // the damage that prevents a comparison must not also prevent a new snapshot
		}
	}
	return owner, nil
}

// generationOf returns the generation of a timeline's source, or 0 if it is unknown.
func (r *Replayer) generationOf(ctx context.Context, t archive.Timeline) (uint64, error) {
	segment, err := r.Archive.Segment(ctx, t.Snapshots[len(t.Snapshots)-1].Sequence)
	switch {
	case archive.IsFault(err):
		return 0, nil
	case err != nil || segment.Generation == nil:
		return 0, err
	}
	return *segment.Generation, nil
}

// descendsFromTimeline reports whether a snapshot, whose oldest value has the given revision, descends from a
// revision of a timeline. Its error is a fault only if no revision could be compared.
func (r *Replayer) descendsFromTimeline(ctx context.Context, s *follow.Snapshot, oldest int64, e end, tempDir string,
) (bool, error) {
	var fault error
	if oldest == 0 || oldest > e.LastRevision {
		return false, nil
	}
	// A restore may have gone back to any revision, so the earliest one is the most likely to be shared.
	// The others help if that one is damaged or has no keys.
	revisions := []int64{max(oldest, e.timeline.Snapshots[0].Revision), e.FirstRevision, e.LastRevision}
	compared := false
	for _, revision := range slices.Compact(revisions) {
		descends, err := r.descends(ctx, s, Target{Timeline: e.timeline.ID, Revision: revision}, tempDir)
		if descends || err != nil && !archive.IsFault(err) {
			return descends, err
		}
		fault = cmp.Or(fault, err)
		compared = compared || err == nil
	}
	if compared {
		return false, nil
	}
	return false, fault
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
