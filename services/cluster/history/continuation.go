package history

import (
	"bytes"
	"context"
	"errors"
)

// MayContinue reports whether a part without a label may be the end of a plan that began in earlier revisions.
// [Part.ResemblesUndo] misses such an end if it has few keys, or if a second run has written it. The result is a
// guess, so it may only be used to ask the user.
//
// The keys of a plan descend within each transaction, and ascend from one transaction to the next. A transaction
// has few keys only if values nearby are large.
func (p Part) MayContinue(ctx context.Context, source Source) (bool, error) {
	if p.Change.UndoKnown || p.Change.Keys() > txnOpsMax {
		return false, nil
	}
	const (
		recentRevisions = 1000               // other clients write fewer between two transactions
		recentChanges   = 2 * descendingKeys // a batch with fewer keys has been halved into fewer transactions
	)
	previous, count, valueBytes := Part{Keys: p.Keys}, 0, p.Change.ValueBytes
	since := max(p.Change.Revision-recentRevisions, 0)
	q := Query{Keys: p.Keys, Since: since, Until: p.Change.Revision - 1, Limit: recentChanges}
	for change, err := range source.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); cut || count == recentChanges {
			break
		} else if err != nil {
			return false, err
		}
		if count == 0 {
			previous.Change = change
		}
		count++
		valueBytes += change.ValueBytes
	}
	if count == 0 || min(previous.Change.Keys(), p.Change.Keys()) < descendingKeys && valueBytes < txnBytesMax/2 {
		return false, nil
	}
	if descending, err := previous.MayBeUndo(ctx, source); !descending {
		return false, err
	}
	before, err := previous.greatestKey(ctx, source)
	if err != nil {
		return false, err
	}
	after, err := p.greatestKey(ctx, source)
	return bytes.Compare(after, before) > 0, err
}

func (p Part) greatestKey(ctx context.Context, source Source) (greatest []byte, _ error) {
	for event, err := range p.Events(ctx, source) {
		if err != nil {
			return nil, err
		}
		if key := event.GetKv().GetKey(); bytes.Compare(key, greatest) > 0 {
			greatest = key
		}
	}
	return greatest, nil
}
