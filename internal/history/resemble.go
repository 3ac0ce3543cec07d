package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/access"
)

const (
	// descendingKeys is how many keys in descending order count as a transaction of an undo. Other
	// clients write keys in ascending or random order, and 1 in 40,320 random orders is descending.
	descendingKeys = 8
	// resembleRevisions is how far back ResemblesUndo looks for a value. etcd reads them all into memory.
	resembleRevisions = 1 << 16
)

// ResemblesUndo reports whether a part may have been written by an undo, although its source does not
// say so: etcd and backups keep no labels. Its keys must be in descending order, as [Plan.Apply]
// writes them. If they are too few for that to mean much, the first value must be one that its key had
// before. The result is a guess, so it may only be used to ask the user.
func (p Part) ResemblesUndo(ctx context.Context, source Source) (bool, error) {
	var previous, put *mvccpb.KeyValue
	for event, err := range p.Events(ctx, source) {
		if err != nil || previous != nil && bytes.Compare(event.GetKv().GetKey(), previous.GetKey()) > 0 {
			return false, err
		}
		previous = event.GetKv()
		put = cmp.Or(put, After(event))
	}
	if many := p.Change.Keys() >= descendingKeys; many || put == nil {
		return many, nil
	}
	since := max(put.GetModRevision()-resembleRevisions, 1)
	found, err := hadValue(ctx, source, put, since)
	if cut, ok := errors.AsType[*CutError](err); ok && cut.Oldest < put.GetModRevision() {
		return hadValue(ctx, source, put, cut.Oldest)
	}
	return found, err
}

// hadValue reports whether the key of a put already had its value at a revision, or between that and the put.
func hadValue(ctx context.Context, source Source, put *mvccpb.KeyValue, since int64) (found bool, _ error) {
	key := access.Range{Key: string(put.GetKey())}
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
