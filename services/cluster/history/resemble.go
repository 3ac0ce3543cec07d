package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/api"
)

const (
	// descendingKeys is how many keys in descending order count as a transaction of an undo. Other
	// clients write keys in ascending or random order, and 1 in 40,320 random orders is descending.
	descendingKeys = 8
	// resembleRevisions is how far back ResemblesUndo looks for a value. etcd reads them all into memory.
	resembleRevisions = 1 << 16
)

// ResemblesUndo reports whether a part may have been written by an undo, although its source does not
// say so. The result is a guess, so it may only be used to ask the user.
//
// etcd and backups keep no labels. There the keys must be in descending order, as [Plan.Apply] writes
// them. If they are few, the first value must also be one that its key had before, as far as the source
// shows. Holdfast 0.5 sent no labels and kept no order, so its undos are known by their full batches.
func (p Part) ResemblesUndo(ctx context.Context, source Source) (bool, error) {
	keys := p.Change.Keys()
	if p.Change.UndoKnown && keys > txnOpsMax {
		return false, nil
	}
	var previous, put *mvccpb.KeyValue
	// A member has no labels for what it applied before its upgrade, so the strongest sign always counts.
	descending := !p.Change.UndoKnown || keys >= descendingKeys
	for event, err := range p.Events(ctx, source) {
		descending = descending && (previous == nil || bytes.Compare(event.GetKv().GetKey(), previous.GetKey()) < 0)
		if err != nil || !descending && keys > txnOpsMax {
			return false, err
		}
		previous = event.GetKv()
		put = cmp.Or(put, After(event))
	}
	ordered := descending && keys > 1
	if put == nil || ordered && keys >= descendingKeys {
		return ordered, nil
	}
	if !descending && keys != txnOpsMax {
		if follows, err := p.followsFullBatch(ctx, source); !follows {
			return false, err
		}
	}
	since := max(put.GetModRevision()-resembleRevisions, 1)
	found, err := hadValue(ctx, source, put, since)
	if cut, ok := errors.AsType[*CutError](err); ok && cut.Oldest < put.GetModRevision() {
		if ordered { // the value may have come from a backup
			return true, nil
		}
		return hadValue(ctx, source, put, cut.Oldest)
	}
	return found, err
}

// SearchesWholeHistory reports whether ResemblesUndo sees every earlier value of a part's keys. That needs the cluster
// itself as the source, with a short history that has never been compacted.
func (c *Cluster) SearchesWholeHistory(ctx context.Context, source Source, p Part) (bool, error) {
	if source != Source(c) || p.Change.Revision > resembleRevisions {
		return false, nil
	}
	_, err := c.Get(ctx, [][]byte{[]byte(p.Keys.Key)}, 1)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return false, nil
	}
	return err == nil, err
}

// MayBeUndo reports whether nothing rules out that an undo wrote a part. Only a source that would have its
// label does that, or keys that are not in the order of [Plan.Apply].
func (p Part) MayBeUndo(ctx context.Context, source Source) (bool, error) {
	if p.Change.UndoKnown {
		return p.Change.Undo != nil, nil
	}
	var previous []byte
	for event, err := range p.Events(ctx, source) {
		if err != nil || previous != nil && bytes.Compare(event.GetKv().GetKey(), previous) > 0 {
			return false, err
		}
		previous = event.GetKv().GetKey()
	}
	return true, nil
}

// followsFullBatch reports whether the change before the part had no label, and as many keys as an undo
// puts into a transaction.
func (p Part) followsFullBatch(ctx context.Context, source Source) (bool, error) {
	const recent = 1000 // other clients write fewer revisions between two batches
	q := Query{Keys: p.Keys, Since: max(p.Change.Revision-recent, 0), Until: p.Change.Revision - 1, Limit: 1}
	for change, err := range source.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); !cut {
			return change.Undo == nil && change.Keys() == txnOpsMax, err
		}
	}
	return false, nil
}

// hadValue reports whether the key of a put already had its value at a revision, or between that and the put.
func hadValue(ctx context.Context, source Source, put *mvccpb.KeyValue, since int64) (found bool, _ error) {
	key := api.Range{Key: string(put.GetKey())}
	for event, err := range source.Events(ctx, Query{Keys: key, Since: since, Until: put.GetModRevision()}) {
		if err != nil {
			return false, err
		}
		if event.GetKv().GetModRevision() < put.GetModRevision() && (Difference{After(event), put}).None() {
			return true, nil
		}
	}
	err := source.View(ctx, When{Revision: since}, key, func(then State) error {
		old, err := then.Get(ctx, [][]byte{put.GetKey()})
		found = err == nil && Difference{old[0], put}.None()
		return err
	})
	return found, err
}
