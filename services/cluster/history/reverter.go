package history

import (
	"context"
	"fmt"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// reversal is what an undo can do about one event. Then is the key before that event.
type reversal struct {
	Difference

	event  *mvccpb.Event
	action Action
	// leaseTTL is that of the lease of Then.
	leaseTTL int64
	// source is the deletion whose value this put has moved. That deletion has movedAway.
	source    *reversal
	movedAway bool
}

// reverter finds the reversals of one change. It looks up the keys of that change instead of scanning
// their range, because a few keys far apart may have most of the store between them.
type reverter struct {
	cluster *Cluster
	source  Source
	leases  Leases
	// readsLater makes the actions account for the later deletions of keys, if the source is a backup.
	readsLater bool

	// These are for the current part.
	keys      api.Range
	then, now State
	later     laterWrites
	add       func(*reversal) error
}

// walk passes the reversals of the parts to visit, in groups. If the change may be a move, a group has whole
// revisions, and the two sides of each moved key are linked.
func (r *reverter) walk(ctx context.Context, parts []Part, visit func(group []*reversal) error) error {
	var group []*reversal
	flush := func() error {
		linkMoves(group)
		err := visit(group)
		group = nil
		return err
	}
	mayMove, seen := mayBeMove(parts), map[string]bool{}
	r.add = func(key *reversal) error {
		if parts[0].Change.listed != nil {
			if seen[string(key.Key())] {
				return fmt.Errorf("these revisions change %q more than once: "+
					"undo them one at a time, the newest first", key.Key())
			}
			seen[string(key.Key())] = true
		}
		if !mayMove {
			return visit([]*reversal{key})
		}
		// With several parts, the other side of a revision comes only in a later part.
		if len(parts) == 1 && len(group) > 0 && group[0].revision() != key.revision() {
			if err := flush(); err != nil {
				return err
			}
		}
		group = append(group, key)
		return nil
	}
	for _, part := range parts {
		if err := r.walkPart(ctx, part); err != nil {
			return err
		}
	}
	return flush()
}

func (r *reversal) revision() int64 { return r.event.GetKv().GetModRevision() }

func (r *reverter) walkPart(ctx context.Context, part Part) error {
	r.keys, r.later = part.narrowed(), laterWrites{}
	return r.source.View(ctx, When{Revision: part.Change.Revisions()[0] - 1}, r.keys, func(then State) error {
		return r.cluster.View(ctx, When{}, r.keys, func(now State) error {
			r.then, r.now = then, now
			if t, ok := r.source.(Timeline); ok && r.readsLater && part.Change.Deleted > 0 {
				if err := r.later.read(ctx, r.cluster, t, part, now.Point().Revision); err != nil {
					return err
				}
			}
			return r.run(ctx, part.Events(ctx, r.source))
		})
	})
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
			r.then = r.cluster.at(before, r.keys)
		}
		page = append(page, event)
	}
	_, err := r.addPage(ctx, page)
	return err
}

// addPage adds the reversals of some events, and returns the size of the values that it read.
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
		action := r.leases.Decide(d)
		changed := !(Difference{After(event), d.Now}).None() || r.later.byClient(keys[i])
		switch {
		case action == Unchanged, action == Excluded, !changed:
		case r.leases == ExcludeLeases && After(event).GetLease() != 0:
			action = Excluded
		default:
			action = SkipChanged
		}
		if action == Recreate && r.later.gap != nil {
			return 0, r.later.gap
		}
		key := &reversal{Difference: d, event: event, action: action, leaseTTL: r.then.LeaseTTL(d.Then.GetLease())}
		if err := r.add(key); err != nil {
			return 0, err
		}
		read += len(d.Then.GetValue()) + len(d.Now.GetValue())
	}
	return read, nil
}
