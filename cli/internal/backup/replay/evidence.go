package replay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Takeover describes a cluster that wants to begin a timeline.
type Takeover struct {
	Snapshot *follow.Snapshot
	Origin   follow.Origin
	// StandbyTimeline is the last timeline if an unpromoted standby of this cluster writes it, and otherwise 0.
	StandbyTimeline uint32
	// TempDir needs room for one snapshot.
	TempDir string
}

// CheckOwner returns ErrNotOwner, wrapped, unless the cluster may take over the archive. This file gathers the
// evidence, and owner.go decides.
func (r *Replayer) CheckOwner(ctx context.Context, c Takeover) error {
	s := c.Snapshot
	e := evidence{
		Identity: s.Identity(), origin: c.Origin, revision: s.Revision, compactRevision: s.CompactRevision,
		standbyWrites: c.StandbyTimeline != 0,
	}
	var err error
	if e.timelines, err = r.describeTimelines(ctx, c.TempDir); err != nil {
		return err
	}
	// Each comparison downloads a snapshot, so they end as soon as one suffices.
	for i := len(e.timelines) - 1; i >= 0 && e.decide() == unrelated; i-- {
		t := &e.timelines[i]
		if e.origin.BeganEmpty && !t.generationLost {
			continue
		}
		if t.timeline.ID == c.StandbyTimeline {
			err = r.compareWithStandby(ctx, c, t)
		} else {
			err = r.compareKeys(ctx, c, t)
		}
		// An ancestor without a number may have written the last timeline, and would have needed no more than this.
		unnumberedAncestor := e.Generation != 0 && slices.Contains(e.origin.Generations, 0)
		isLast := i == len(e.timelines)-1
		if err == nil && unnumberedAncestor && isLast && e.mayHaveWritten(*t) && e.compactedLast() && !t.sharedKey {
			var found relation
			found, err = r.relate(ctx, c, t.timeline, t.LastRevision)
			t.noContradiction = found >= compatible
		}
		t.damaged = archive.IsFault(err)
		if err != nil && !t.damaged {
			return err
		}
	}
	return e.refusal()
}

// describeTimelines returns the timelines that have a write, with their generations.
func (r *Replayer) describeTimelines(ctx context.Context, tempDir string) (described []timelineEvidence, _ error) {
	timelines, err := r.Archive.Timelines(ctx)
	if err != nil && !errors.Is(err, archive.ErrEmpty) {
		return nil, err
	}
	const firstWrite = 2
	ends, err := r.ends(ctx, timelines, firstWrite)
	for _, e := range ends {
		t, newest := timelineEvidence{end: e}, e.timeline.Snapshots[len(e.timeline.Snapshots)-1]
		var err error
		if t.generation, err = r.generationOf(ctx, newest); archive.IsFault(err) {
			t.generation, err = r.generationInFile(ctx, newest, tempDir)
			t.generationLost = t.generation == 0
		}
		if err != nil && !archive.IsFault(err) {
			return nil, err
		}
		described = append(described, t)
	}
	return described, err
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
	file, err := host.CreateScratch(tempDir)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if _, err := r.fetch(ctx, s, file); err != nil {
		return 0, err
	}
	return follow.ReadGeneration(file)
}

// compareKeys sets equalKeys or sharedKey if the cluster's keys show that it comes from a timeline. That takes more
// evidence if the timeline has a generation, because a descendant would normally have that in its origin.
func (r *Replayer) compareKeys(ctx context.Context, c Takeover, t *timelineEvidence) error {
	// Holdfast can continue the timeline of an etcd with equal contents, whose snapshots pass on no generation.
	first, err := r.generationOf(ctx, t.timeline.Snapshots[0])
	switch {
	case err != nil && !archive.IsFault(err):
		return err
	case t.generation == 0, err == nil && first == 0:
		t.sharedKey, err = r.sharesKey(ctx, c, t.end)
		return err
	}
	// This recognizes a cluster that a release up to 0.7 has forced or restored twice, which records no ancestors.
	// Some equal keys are not enough, because a script may have written them to both clusters.
	parted := min(c.Origin.Inherited, t.LastRevision)
	if parted < t.FirstRevision {
		return nil
	}
	found, err := r.relate(ctx, c, t.timeline, parted)
	t.equalKeys = found == equal
	return err
}

// compareWithStandby is compareKeys for the timeline of the standby of a cluster without a generation. It counts as
// the cluster's own timeline, and may have grown since the cluster's snapshot.
func (r *Replayer) compareWithStandby(ctx context.Context, c Takeover, t *timelineEvidence) error {
	t.generation, t.ClusterID = 0, c.Snapshot.ClusterID
	revision := max(min(t.LastRevision, c.Snapshot.Revision), t.timeline.Snapshots[0].Revision)
	found, err := r.relate(ctx, c, t.timeline, revision)
	t.noContradiction = found >= compatible
	return err
}

// sharesKey reports whether the cluster's keys can follow from those at some revision of a timeline, and include one
// of them. Its error is a fault only if no revision could be compared.
func (r *Replayer) sharesKey(ctx context.Context, c Takeover, e end) (bool, error) {
	oldest, err := oldestPut(c.Snapshot)
	if err != nil || oldest == 0 || oldest > e.LastRevision {
		return false, err
	}
	var fault error
	// A restore may have gone back to any revision, so the earliest one is the most likely to be shared.
	// The others help if that one is damaged or has no keys.
	revisions := []int64{max(oldest, e.timeline.Snapshots[0].Revision), e.FirstRevision, e.LastRevision}
	compared := false
	for _, revision := range slices.Compact(revisions) {
		found, err := r.relate(ctx, c, e.timeline, revision)
		if found >= sharing || err != nil && !archive.IsFault(err) {
			return err == nil, err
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

// relate compares a timeline's keys at a revision with the cluster's at that revision or, if that is compacted, at
// the first one that it has.
func (r *Replayer) relate(ctx context.Context, c Takeover, t archive.Timeline, revision int64) (relation, error) {
	file, err := host.CreateScratch(c.TempDir)
	if err != nil {
		return contradicting, err
	}
	defer file.Close()
	if _, err := r.build(ctx, Target{Timeline: t.ID, Revision: revision}, file); err != nil {
		return contradicting, err
	}
	then, err := readKeyspace(file, revision)
	if err != nil {
		return contradicting, err
	}
	now, err := readKeyspace(c.Snapshot.File, max(revision, c.Snapshot.CompactRevision))
	if err != nil {
		return contradicting, err
	}
	return now.relationTo(then, revision), nil
}
