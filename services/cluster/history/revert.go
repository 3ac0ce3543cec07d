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
		mayRepeat := c.resumed || c.Undo == nil && c.Deleted > 0 && c.Deleted < c.Keys()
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

// AddRevert adds the steps that take back a part of a change, which source has listed. It skips each
// key that is no longer as the change left it. If source is a [Timeline], it also skips a key that was
// deleted again, and returns a *GapError if that is unknown.
func (p *Plan) AddRevert(ctx context.Context, source Source, part Part) error {
	defer p.endProgress()
	change := part.Change
	if change.Undo.GetIncomplete() {
		return fmt.Errorf("revision %d belongs to a change whose other revisions are compacted or unknown, "+
			`so it cannot be taken back whole: use "holdfast undo --prefix" with --since`, change.Revision)
	}
	p.label.Reverts = max(p.label.GetReverts(), change.Revision)
	p.label.Progress.Selection ^= part.selection()
	return source.View(ctx, When{Revision: change.Revisions()[0] - 1}, part.narrowed(), func(then State) error {
		return p.cluster.View(ctx, When{}, part.narrowed(), func(now State) error {
			r := &reverter{plan: p, keys: part.narrowed(), then: then, now: now}
			if t, ok := source.(Timeline); ok && change.Deleted > 0 {
				if err := r.later.read(ctx, p.cluster, t, part, now.Point().Revision); err != nil {
					return err
				}
			}
			return r.run(ctx, part.Events(ctx, source))
		})
	})
}

// reverter plans the reversal of one change. It looks up the keys of that change instead of scanning
// their range, because a few keys far apart may have most of the store between them.
type reverter struct {
	plan      *Plan
	keys      api.Range
	then, now State
	later     laterWrites
}

func (r *reverter) run(ctx context.Context, events iter.Seq2[*mvccpb.Event, error]) error {
	var page []*mvccpb.Event
	size := pageKeysFirst
	for event, err := range events {
		if err != nil {
			return err
		}
		before := event.GetKv().GetModRevision() - 1
		nextRevision := before != r.then.Point().Revision
		if len(page) >= size || nextRevision {
			read, err := r.addPage(ctx, page)
			if err != nil {
				return err
			}
			page, size = page[:0], nextPageSize(len(page), read, txnOpsMax)
		}
		if nextRevision { // only a cluster lists changes of several revisions
			r.then = r.plan.cluster.at(before, r.keys)
		}
		page = append(page, event)
	}
	_, err := r.addPage(ctx, page)
	return err
}

// addPage adds the steps for some events, and returns the size of the values that it read.
func (r *reverter) addPage(ctx context.Context, events []*mvccpb.Event) (read int, _ error) {
	if len(events) == 0 {
		return 0, nil
	}
	keys := make([][]byte, len(events))
	for i, event := range events {
		keys[i] = event.GetKv().GetKey()
	}
	then, err := r.then.Get(ctx, keys)
	if err != nil {
		return 0, err
	}
	now, err := r.now.Get(ctx, keys)
	if err != nil {
		return 0, err
	}
	for i, event := range events {
		d := Difference{Then: then[i], Now: now[i]}
		action := r.plan.options.Leases.Decide(d)
		if action != Unchanged && (!(Difference{After(event), d.Now}).None() || r.later.byClient(keys[i])) {
			action = SkipChanged
		}
		if action == Recreate && r.later.gap != nil {
			return 0, r.later.gap
		}
		if err := r.plan.add(action, d, r.then); err != nil {
			return 0, err
		}
		read += len(d.Then.GetValue()) + len(d.Now.GetValue())
	}
	return read, nil
}

// After returns the key as an event left it, or nil if the event deleted it.
func After(event *mvccpb.Event) *mvccpb.KeyValue {
	if event.GetType() == mvccpb.Event_DELETE {
		return nil
	}
	return event.GetKv()
}
