package history

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/access"
)

// AddRevert adds the steps that take back a change, which source has listed for the given keys. It returns the
// IDs of the source's cluster and of the plan's.
func (p *Plan) AddRevert(ctx context.Context, source Source, keys access.Range, change Change) (from, to uint64, err error) {
	defer p.endProgress()
	if keys = narrow(keys, string(change.Key)); change.Keys() == 1 {
		keys = access.Range{Key: string(change.Key)}
	}
	err = source.View(ctx, When{Revision: change.Revision - 1}, keys, func(then State) error {
		return p.cluster.View(ctx, When{}, keys, func(now State) error {
			from, to = then.Point().ClusterID, now.Point().ClusterID
			r := &reverter{plan: p, then: then, now: now, deletedLater: map[keyHash]struct{}{}}
			if change.Deleted > 0 {
				if err := r.findLaterDeletions(ctx, source, Query{Keys: keys, Since: change.Revision, OnlyDeletions: true}); err != nil {
					return err
				}
			}
			return r.run(ctx, source, Query{Keys: keys, Since: change.Revision - 1, Until: change.Revision})
		})
	})
	return from, to, err
}

// reverter plans the reversal of one revision. It looks up the keys of that revision instead of scanning
// their range, because a few keys far apart may have most of the store between them.
type reverter struct {
	plan      *Plan
	then, now State
	// deletedLater has the keys that a later revision deleted. The current state cannot show that for a key
	// that the revision itself deleted.
	deletedLater map[keyHash]struct{}
}

type keyHash [16]byte

func hashOf(key []byte) keyHash {
	sum := sha256.Sum256(key)
	return keyHash(sum[:])
}

// findLaterDeletions fills deletedLater. A backup may have stopped, so the cluster adds what it still has.
func (r *reverter) findLaterDeletions(ctx context.Context, source Source, q Query) error {
	err := r.findDeletions(ctx, source, q)
	if err != nil || source == Source(r.plan.cluster) || q.Since >= r.now.Point().Revision {
		return err
	}
	for {
		err := r.findDeletions(ctx, r.plan.cluster, q)
		cut, ok := errors.AsType[*CutError](err)
		if !ok {
			return err
		}
		q.Since = cut.Oldest - 1
	}
}

func (r *reverter) findDeletions(ctx context.Context, source Source, q Query) error {
	for event, err := range source.Events(ctx, q) {
		if err != nil {
			return err
		}
		r.deletedLater[hashOf(event.GetKv().GetKey())] = struct{}{}
	}
	return nil
}

func (r *reverter) run(ctx context.Context, source Source, q Query) error {
	var page []*mvccpb.Event
	size := pageKeysFirst
	for event, err := range source.Events(ctx, q) {
		if err != nil {
			return err
		}
		if page = append(page, event); len(page) < size {
			continue
		}
		read, err := r.addPage(ctx, page)
		if err != nil {
			return err
		}
		page, size = page[:0], nextPageSize(size, read, txnOpsMax)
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
		action := decide(d)
		if action != Unchanged && !r.isLatest(event, d.Now) {
			action = SkipChanged
		}
		if err := r.plan.add(action, d, r.then); err != nil {
			return 0, err
		}
		read += len(d.Then.GetValue()) + len(d.Now.GetValue())
	}
	return read, nil
}

// isLatest reports whether an event is still the last change of its key, whose current state is now.
func (r *reverter) isLatest(event *mvccpb.Event, now *mvccpb.KeyValue) bool {
	kv := event.GetKv()
	if event.GetType() == mvccpb.Event_DELETE {
		_, again := r.deletedLater[hashOf(kv.GetKey())]
		return now == nil && !again
	}
	// The revision alone could be a coincidence if the event is from the backup of another cluster.
	return now.GetModRevision() == kv.GetModRevision() && bytes.Equal(now.GetValue(), kv.GetValue())
}
