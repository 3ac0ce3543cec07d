package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// Part is what a change did to a range of keys. A user who may not read all keys has several ranges.
type Part struct {
	Keys   api.Range
	Change Change
}

// Find returns the parts of the change that has a revision or, for 0, of the last one that changed
// any of the ranges. It returns none if there is no such change, and a *CutError if it may be too old.
func Find(ctx context.Context, source Source, ranges []api.Range, revision int64) (parts []Part, _ error) {
	var cut error
	for _, keys := range ranges {
		q := Query{Keys: keys, Since: max(revision-1, 0), Until: revision, Limit: 1, Overlapping: true}
		for change, err := range source.Changes(ctx, q) {
			if _, isCut := errors.AsType[*CutError](err); isCut {
				cut = err
			} else if err != nil {
				return nil, err
			} else {
				part, err := Part{keys, change}.withEarlierRuns(ctx, source)
				if err != nil {
					return nil, err
				}
				parts = append(parts, part)
			}
			break
		}
	}
	switch {
	case len(parts) == 0:
		return nil, cut
	case revision == 0 && len(parts) > 1:
		return Find(ctx, source, ranges, Newest(parts).Revision)
	}
	return parts, nil
}

// Newest returns the change of the part with the highest revision. There must be one.
func Newest(parts []Part) Change {
	byRevision := func(a, b Part) int { return cmp.Compare(a.Change.Revision, b.Change.Revision) }
	return slices.MaxFunc(parts, byRevision).Change
}

// narrowed returns the smallest range that is known to have all changed keys.
func (p Part) narrowed() api.Range {
	if p.Change.Keys() == 1 {
		return api.Range{Key: string(p.Change.Key)}
	}
	return narrow(p.Keys, string(p.Change.Key))
}

// Events returns the last event of each key that the part changed. It ends with an error unless the
// source has delivered as many events as it had listed.
func (p Part) Events(ctx context.Context, source Source) iter.Seq2[*mvccpb.Event, error] {
	return Sequence(func(emit func(*mvccpb.Event) bool) error {
		c, revisions := p.Change, p.Change.Revisions()
		// etcd lets a transaction both put and delete a key, if the deletion is nested or has no upper
		// limit. Only if a key may repeat must the events wait in memory.
		mayRepeat := c.resumed || c.Undo == nil && c.listed == nil && c.Deleted > 0 && c.Deleted < c.Keys()
		var held []*mvccpb.Event
		last := map[string]*mvccpb.Event{}
		var received int64
		q := Query{Keys: p.narrowed(), Since: revisions[0] - 1, Until: c.Revision}
		for event, err := range source.Events(ctx, q) {
			if err != nil {
				return err
			}
			if _, ours := slices.BinarySearch(revisions, event.GetKv().GetModRevision()); !ours {
				continue
			}
			received++
			if mayRepeat {
				held = append(held, event)
				last[string(event.GetKv().GetKey())] = event
			} else if !emit(event) {
				return nil
			}
		}
		if received != c.Keys() {
			return fmt.Errorf("the history is incomplete: revision %d has %d events, but %d were read",
				c.Revision, c.Keys(), received)
		}
		for _, event := range held {
			if last[string(event.GetKv().GetKey())] == event && !emit(event) {
				break
			}
		}
		return nil
	})
}

// errIncomplete returns the error for a change of which the cluster knows only some revisions.
func errIncomplete(change Change) error {
	return fmt.Errorf("revision %d belongs to a change whose other revisions are compacted or unknown, "+
		`so it cannot be taken back whole: use "holdfast undo --prefix" with --since`, change.Revision)
}

// AddRevert adds the steps that take back the parts of one change, which source has listed. It skips each
// key that is no longer as the change left it. If source is a [Timeline], it also skips a key that was
// deleted again, and returns a *GapError if that is unknown.
//
// It returns a *HalfMoveError if the parts have only one side of a move, or if a later move has written a key
// that the plan would discard.
func (p *Plan) AddRevert(ctx context.Context, source Source, parts []Part) error {
	defer p.endProgress()
	if len(parts) == 0 {
		return nil
	}
	discarded := newDiscards(nil, nil)
	for _, part := range parts {
		discarded.ranges = append(discarded.ranges, part.narrowed())
		if part.Change.Undo.GetIncomplete() {
			return errIncomplete(part.Change)
		}
		p.label.Reverts = max(p.label.GetReverts(), part.Change.Revision)
		p.label.Progress.Selection ^= part.selection()
	}
	newest, allKeys := Newest(parts), parts[0].Keys == Prefix("")
	if !allKeys {
		if err := p.cluster.checkBothSides(ctx, source, parts); err != nil {
			return err
		}
	}
	// The label also shows a move whose source the user may not read.
	needsSources := !allKeys && newest.labelledAsMove() && !newest.resumed
	r := reverter{cluster: p.cluster, source: source, leases: p.options.Leases, readsLater: true}
	err := r.walk(ctx, parts, func(group []*reversal) error {
		if needsSources && !allPutsAreMoves(group) {
			return &HalfMoveError{Revisions: ListOf([]int64{newest.Revision})}
		}
		for _, key := range group {
			// If the key has a source, the plan returns its value there.
			if key.source == nil && key.Now.GetModRevision() > key.revision() {
				discarded.add(key.action, key.Now, key.revision())
			}
			if err := p.addReversal(key); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return discarded.check(ctx, p.cluster)
}

// addReversal adds the step for a key. The source of a move is added with its destination.
func (p *Plan) addReversal(key *reversal) error {
	if key.movedAway {
		return nil
	}
	if key.source == nil {
		return p.store(p.count(key.action, key.Difference, key.leaseTTL))
	}
	source, action := key.source, key.action
	if action.Writes() && !source.action.Writes() && source.action != Unchanged {
		action = SkipMoved
	}
	first := p.count(source.action, source.Difference, source.leaseTTL)
	second := p.count(action, key.Difference, key.leaseTTL)
	if first.Action.Writes() && second.Action.Writes() {
		first.With = &second
		return p.store(first)
	}
	return cmp.Or(p.store(first), p.store(second))
}

// After returns the key as an event left it, or nil if the event deleted it.
func After(event *mvccpb.Event) *mvccpb.KeyValue {
	if event.GetType() == mvccpb.Event_DELETE {
		return nil
	}
	return event.GetKv()
}
