package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// Source is a backup as a history.Source. Each read stays within one timeline.
type Source struct {
	Replayer *Replayer
	// Timeline is as in Target.
	Timeline uint32
	// TempDir is as in Replayer.View.
	TempDir string

	// lastTime is the end of the timeline in the result of Open.
	lastTime time.Time
}

// Open returns the timeline that has a point, or for the present the last one. It returns
// history.ErrBeforeStart, wrapped, for a time before the first snapshot.
func (s Source) Open(ctx context.Context, at history.When) (history.Timeline, error) {
	timeline, err := s.timeline(ctx, Target{Revision: at.Revision, Time: at.End()})
	if err != nil {
		return history.Timeline{}, err
	}
	ends, err := s.Replayer.ends(ctx, []archive.Timeline{timeline}, 0) // every timeline reaches revision 0
	if err != nil {
		return history.Timeline{}, err
	}
	end := ends[0]
	s.Timeline = timeline.ID
	s.lastTime = end.LastTime
	t := history.Timeline{
		Source: s, ID: timeline.ID, ClusterID: end.ClusterID, Last: end.LastRevision,
		LastTime: end.LastTime,
	}
	t.Generation, err = s.Replayer.generationOf(ctx, timeline.Snapshots[len(timeline.Snapshots)-1])
	if archive.IsFault(err) { // the generation is unknown
		return t, nil
	}
	return t, err
}

// View implements history.Source.
func (s Source) View(ctx context.Context, at history.When, keys api.Range, use func(history.State) error) error {
	target := Target{Revision: at.Revision, Time: at.End(), Timeline: s.Timeline}
	if !at.Time.After(s.lastTime) && at.End().After(s.lastTime) { // the timeline ends within that second
		target.Time = s.lastTime
	}
	return s.Replayer.View(ctx, target, keys, s.TempDir, func(state *State) error {
		state.asked = at
		return use(state)
	})
}

// Changes implements history.Source. It reads the segments between two snapshots at a time, the newest first.
func (s Source) Changes(ctx context.Context, q history.Query) iter.Seq2[history.Change, error] {
	return history.Sequence(func(emit func(history.Change) bool) error {
		timeline, err := s.timeline(ctx, Target{Revision: q.Until})
		if err != nil {
			return err
		}
		rest := q
		rest.Until = cmp.Or(q.Until, math.MaxInt64)
		for _, base := range slices.Backward(timeline.Snapshots) {
			if base.Revision >= rest.Until || rest.Since >= rest.Until {
				continue
			}
			summary := history.Summary{Limit: q.Limit}
			err := s.read(ctx, timeline, base, rest, func(r follow.Record, event *mvccpb.Event) bool {
				summary.Add(event, stampOf(r))
				return true
			})
			if err != nil || !summary.Emit(emit) {
				return err
			}
			rest.Until = base.Revision
		}
		return q.CutAt(timeline.Snapshots[0].Revision, timeline.ID)
	})
}

func stampOf(r follow.Record) history.Stamp {
	if r.Earliest.IsZero() {
		return history.Stamp{At: r.Time}
	}
	return history.Stamp{Earliest: r.Earliest, Latest: r.Time}
}

// Events implements history.Source.
func (s Source) Events(ctx context.Context, q history.Query) iter.Seq2[*mvccpb.Event, error] {
	return history.Sequence(func(emit func(*mvccpb.Event) bool) error {
		timeline, err := s.timeline(ctx, Target{Revision: q.Until})
		if err != nil {
			return err
		}
		for _, base := range slices.Backward(timeline.Snapshots) {
			if base.Revision <= max(q.Since, 1) {
				return s.read(ctx, timeline, base, q, func(_ follow.Record, event *mvccpb.Event) bool { return emit(event) })
			}
		}
		return q.CutAt(timeline.Snapshots[0].Revision, timeline.ID)
	})
}

// timeline returns the timeline that has a target, among those that the source may read.
func (s Source) timeline(ctx context.Context, target Target) (archive.Timeline, error) {
	all, err := s.Replayer.Archive.Timelines(ctx)
	if err != nil {
		return archive.Timeline{}, err
	}
	target.Timeline = s.Timeline
	first := slices.IndexFunc(all, func(t archive.Timeline) bool { return s.Timeline == 0 || t.ID == s.Timeline })
	if first >= 0 && !target.Time.IsZero() && !target.follows(all[first].Snapshots[0]) {
		return archive.Timeline{},
			fmt.Errorf("%w: %s is before the backup's first snapshot at %s", history.ErrBeforeStart,
				history.FormatTime(target.Time), history.FormatTime(all[first].Snapshots[0].Time))
	}
	return s.Replayer.choose(ctx, all, target)
}

// errEnough ends the reading of segments early.
var errEnough = errors.New("no more records are needed")

// read visits the query's events that follow a snapshot, until visit returns false.
func (s Source) read(ctx context.Context, t archive.Timeline, base archive.Snapshot, q history.Query, visit func(follow.Record, *mvccpb.Event) bool) error {
	until, reached := cmp.Or(q.Until, math.MaxInt64), base.Revision
	_, err := s.Replayer.changesFrom(ctx, t, base, func(r follow.Record) error {
		reached = r.Revision
		for _, event := range r.Events {
			wanted := r.Revision > q.Since && history.Contains(q.Keys, event.GetKv().GetKey())
			if wanted && !visit(r, event) {
				return errEnough
			}
		}
		if r.Revision >= until {
			return errEnough
		}
		return nil
	})
	switch {
	case errors.Is(err, errEnough):
		return nil
	case err == nil && until != math.MaxInt64:
		return fmt.Errorf("revision %d is not in the backup: timeline %d ends at revision %d%s", until, t.ID, reached, seeList)
	}
	return err
}
