package replay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// selectTimeline returns a new slice with the timeline that has the ID, or with all of them if the ID is 0.
func selectTimeline(all []archive.Timeline, id uint32) ([]archive.Timeline, error) {
	selected := slices.DeleteFunc(slices.Clone(all), func(t archive.Timeline) bool { return id != 0 && t.ID != id })
	if len(selected) == 0 {
		return nil, fmt.Errorf("the backup has no timeline %d%s", id, seeList)
	}
	return selected, nil
}

// choose returns the timeline from which to restore the target. It refuses to choose between histories.
func (r *Replayer) choose(ctx context.Context, all []archive.Timeline, t Target) (archive.Timeline, error) {
	candidates, err := selectTimeline(all, t.Timeline)
	if err != nil {
		return archive.Timeline{}, err
	}
	candidates = slices.DeleteFunc(candidates, func(c archive.Timeline) bool { return !t.follows(c.Snapshots[0]) })
	if len(candidates) == 0 && t.Timeline != 0 {
		return archive.Timeline{}, fmt.Errorf("timeline %d has no snapshot from before %s%s", t.Timeline, t, seeList)
	} else if len(candidates) == 0 {
		return archive.Timeline{}, fmt.Errorf("the backup begins after %s%s", t, seeList)
	}
	newest := candidates[len(candidates)-1]
	if len(candidates) == 1 || !t.Time.IsZero() { // the cluster had one history at any time
		return newest, nil
	}
	ends, err := r.ends(ctx, candidates, t.Revision)
	if err != nil || len(ends) == 0 {
		return newest, err
	}
	first, last := ends[0].timeline, ends[len(ends)-1].timeline
	if t.Revision == 0 && r.endsWithPrimary(ctx, ends) {
		return last, nil
	}
	between := slices.DeleteFunc(slices.Clone(all), func(c archive.Timeline) bool { return c.ID < first.ID || c.ID > last.ID })
	if one, err := r.oneLineOfDescent(ctx, between); one || err != nil {
		return last, err
	}
	choices := make([]string, len(ends))
	for i, e := range ends {
		choices[i] = e.String()
	}
	return archive.Timeline{}, fmt.Errorf("the cluster was restored or replaced, or the bucket passed between a "+
		"primary and its standby, so %s differs between timelines; choose one with --timeline: %s",
		t, strings.Join(choices, "; "))
}

// endsWithPrimary reports whether the last timeline is known to have the highest revision, and to be the one with
// which a primary's backup took the bucket back from that of its standby.
func (r *Replayer) endsWithPrimary(ctx context.Context, ends []end) bool {
	last := ends[len(ends)-1]
	if slices.ContainsFunc(ends, func(e end) bool { return e.LastRevision > last.LastRevision }) {
		return false
	}
	first := last.timeline.Snapshots[0]
	generation, err := r.generationOf(ctx, first)
	if err != nil {
		return false
	}
	before, err := r.Archive.Segment(ctx, first.Sequence-1)
	primary := follow.Identity{ClusterID: last.ClusterID, Generation: generation}
	return err == nil && before.CopyOf == primary
}

var errNoSnapshot = errors.New("its first snapshot is lost or not stored yet")

// CheckEnd returns an error if the target may lie in a timeline after last, the last one that has
// a snapshot. A time needs no check, because a replay refuses one after the end of its timeline.
func (r *Replayer) CheckEnd(ctx context.Context, last archive.Timeline, t Target) error {
	if t.Timeline != 0 || !t.Time.IsZero() {
		return nil
	}
	known := last.Snapshots[len(last.Snapshots)-1].Sequence
	sequence, err := r.Archive.Last(ctx, known)
	if err != nil {
		return err
	}
	for ; sequence > known; sequence-- {
		switch h, _, err := r.Archive.Header(ctx, sequence); {
		case archive.IsFault(err): // an earlier segment may name the timeline
		case err != nil:
			return err
		case h.Timeline <= last.ID, t.Revision != 0 && (h.Reason != segment.Diverged || t.Revision > h.LastRevision):
			return nil
		default:
			return fmt.Errorf(`timeline %d (%s) reaches revision %d but cannot be restored: %w; let "holdfast backup run" store one, `+
				"or restore the older state with --timeline %d", h.Timeline, h.Reason, h.LastRevision, errNoSnapshot, last.ID)
		}
	}
	return nil
}

// end is a timeline with the range of its newest snapshot.
type end struct {
	timeline archive.Timeline
	archive.Range
}

func (e end) String() string {
	name, first := fmt.Sprint("timeline ", e.timeline.ID), e.timeline.Snapshots[0]
	if e.Reason != segment.First {
		name += " (" + e.Reason.String() + ")"
	}
	return fmt.Sprintf("%s has revisions %d to %d, from %s to %s", name, first.Revision, e.LastRevision, FormatTime(first.Time), FormatTime(e.LastTime))
}

// ends returns the timelines that reach the revision, or that might if they were not damaged.
func (r *Replayer) ends(ctx context.Context, timelines []archive.Timeline, revision int64) (found []end, _ error) {
	for _, timeline := range timelines {
		newest := timeline
		newest.Snapshots = timeline.Snapshots[len(timeline.Snapshots)-1:]
		ranges, err := r.Archive.Ranges(ctx, newest)
		if err != nil {
			return nil, err
		}
		if ranges[0].LastRevision >= revision || ranges[0].Fault != nil {
			found = append(found, end{timeline, ranges[0]})
		}
	}
	return found, nil
}

// oneLineOfDescent reports whether each timeline descends from the one before it, and so follows only a gap. The
// reason alone does not show that: the backup may have been unable to compare the cluster with its last
// segments, and a timeline in between may have no snapshot.
func (r *Replayer) oneLineOfDescent(ctx context.Context, timelines []archive.Timeline) (bool, error) {
	var previous *segment.Segment
	for i, timeline := range timelines {
		s, err := r.Archive.Segment(ctx, timeline.Snapshots[0].Sequence)
		if archive.IsFault(err) {
			return len(timelines) == 1, nil
		} else if err != nil {
			return false, err
		}
		if i > 0 {
			earlier := timelines[i-1].Snapshots
			same, diverged := follow.SameGeneration(previous.Generation, s.Generation)
			gapOnly := (s.Reason == segment.Compacted || s.Reason == segment.Damaged) && (same || s.Timeline == previous.Timeline+1)
			if !gapOnly || diverged != nil || s.ClusterID != previous.ClusterID || timeline.Snapshots[0].Revision < earlier[len(earlier)-1].Revision {
				return false, nil //nolint:nilerr // another generation is the answer, not a failure
			}
		}
		previous = s
	}
	return true, nil
}
