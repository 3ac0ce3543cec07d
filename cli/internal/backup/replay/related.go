package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/internal/scratch"
)

// ErrSuperseded means that a cluster has written to the archive, but that another has replaced it since.
var ErrSuperseded = errors.New("this cluster was replaced by a promotion or a restore")

// UnrelatedOwner returns the ID of the cluster whose backup the archive holds. It returns 0 instead if the archive has
// no writes, or if the snapshot's cluster continues a timeline: its origin has that generation, or its keys
// come from the timeline's. An equal cluster ID proves nothing, because one configuration always gives the same.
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
	generations, unreadable := make([]uint64, len(ends)), make([]bool, len(ends))
	for i, e := range ends {
		newest := e.timeline.Snapshots[len(e.timeline.Snapshots)-1]
		generations[i], err = r.generationOf(ctx, newest)
		if archive.IsFault(err) {
			generations[i], err = r.generationInFile(ctx, newest, tempDir)
			unreadable[i] = generations[i] == 0
		}
		if err != nil && !archive.IsFault(err) {
			return 0, err
		}
	}
	// A forced promotion raises the revision. A standby, or the target of an aborted migration, is never ahead
	// of its source, which may therefore take the bucket back.
	own, last := s.GenerationNumber(), len(ends)-1
	if own != 0 && slices.Contains(generations, own) && !origin.Includes(generations[last]) &&
		ends[last].LastRevision > s.Revision {
		return 0, fmt.Errorf("%w: the bucket continues with cluster %x, at revision %d of timeline %d",
			ErrSuperseded, ends[last].ClusterID, ends[last].LastRevision, ends[last].timeline.ID)
	}
	if slices.ContainsFunc(generations, origin.Includes) {
		return 0, nil
	}
	for i, e := range slices.Backward(ends) {
		owner = cmp.Or(owner, e.ClusterID)
		if origin.BeganEmpty && !unreadable[i] {
			continue
		}
		descends, err := r.keysDescend(ctx, s, origin, e, generations[i], tempDir)
		unnumbered := generations[i] == 0 && e.ClusterID == s.ClusterID
		if !descends && err == nil && unnumbered && i == last && own != 0 && slices.Contains(origin.Generations, 0) {
			// An ancestor without a number may have written the timeline, and would have needed no more than this.
			descends, err = r.followsAfterCompaction(ctx, s, e, tempDir)
		}
		switch {
		case descends, err != nil && !archive.IsFault(err):
			return 0, err
		case unnumbered && (err != nil || unreadable[i] && i == last && s.CompactRevision > e.LastRevision):
			return 0, nil // the damage that prevents a comparison must not also prevent a new snapshot
		}
	}
	return owner, nil
}

// generationOf returns the generation of a stored snapshot's source, or 0 if it has no number.
func (r *Replayer) generationOf(ctx context.Context, s archive.Snapshot) (uint64, error) {
	segment, err := r.Archive.Segment(ctx, s.Sequence)
	if err != nil || segment.Generation == nil {
		return 0, err
	}
	return *segment.Generation, nil
}

// generationInFile is generationOf for a snapshot whose segment cannot be read. It downloads the snapshot.
func (r *Replayer) generationInFile(ctx context.Context, s archive.Snapshot, tempDir string) (uint64, error) {
	file, err := scratch.Create(tempDir)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if _, err := r.fetch(ctx, s, file); err != nil {
		return 0, err
	}
	return follow.ReadGeneration(file)
}

// keysDescend reports whether a snapshot's keys show that it comes from a timeline. That takes more evidence if the
// timeline has a generation, because a descendant would normally have that in its origin.
func (r *Replayer) keysDescend(
	ctx context.Context, s *follow.Snapshot, origin follow.Origin, e end, generation uint64, tempDir string,
) (bool, error) {
	// Holdfast can continue the timeline of an etcd with equal contents, whose snapshots pass on no generation.
	first, err := r.generationOf(ctx, e.timeline.Snapshots[0])
	switch {
	case err != nil && !archive.IsFault(err):
		return false, err
	case generation == 0, err == nil && first == 0:
		return r.descendsFromTimeline(ctx, s, e, tempDir)
	}
	return r.inherits(ctx, s, min(origin.Inherited, e.LastRevision), e, tempDir)
}

// followsAfterCompaction reports whether a snapshot is compacted beyond the end of a timeline, and has no key that
// contradicts it.
func (r *Replayer) followsAfterCompaction(ctx context.Context, s *follow.Snapshot, e end, tempDir string,
) (bool, error) {
	if s.CompactRevision <= e.LastRevision {
		return false, nil
	}
	then, now, err := r.keyspaces(ctx, s, Target{Timeline: e.timeline.ID, Revision: e.LastRevision}, tempDir)
	return err == nil && now.descendsFrom(then, e.LastRevision), err
}

// inherits reports whether a snapshot has exactly the keys that a timeline had at a revision since its newest
// snapshot. That recognizes a cluster that a release up to 0.7 has forced or restored twice, which records no
// ancestors. Some equal keys are not enough, because a script may have written them to both clusters.
func (r *Replayer) inherits(ctx context.Context, s *follow.Snapshot, revision int64, e end, tempDir string,
) (bool, error) {
	if revision < e.FirstRevision {
		return false, nil
	}
	then, now, err := r.keyspaces(ctx, s, Target{Timeline: e.timeline.ID, Revision: revision}, tempDir)
	return err == nil && len(then.keys) > 0 && then.hash == now.hash, err
}

// descendsFromTimeline reports whether a snapshot descends from a revision of a timeline. Its error is a fault only
// if no revision could be compared.
func (r *Replayer) descendsFromTimeline(ctx context.Context, s *follow.Snapshot, e end, tempDir string) (bool, error) {
	oldest, err := oldestPut(s)
	if err != nil || oldest == 0 || oldest > e.LastRevision {
		return false, err
	}
	var fault error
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
	then, now, err := r.keyspaces(ctx, s, from, tempDir)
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

// keyspaces returns the keys of a target, and those of a snapshot at the same revision or, if that is compacted, at
// the first one that it has.
func (r *Replayer) keyspaces(ctx context.Context, s *follow.Snapshot, at Target, tempDir string,
) (then, now *keyspace, _ error) {
	file, err := scratch.Create(tempDir)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	if _, err := r.build(ctx, at, file); err != nil {
		return nil, nil, err
	}
	if then, err = readKeyspace(file, at.Revision); err != nil {
		return nil, nil, err
	}
	now, err = readKeyspace(s.File, max(at.Revision, s.CompactRevision))
	return then, now, err
}
