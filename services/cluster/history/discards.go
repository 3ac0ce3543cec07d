package history

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// hashSeed is for the hashes that a plan keeps in place of keys and values.
var hashSeed = maphash.MakeSeed()

// discards collects the keys that an undo deletes or overwrites, to find the moves that it would take back by half.
type discards struct {
	// ranges contain all of the keys.
	ranges api.Ranges
	// restored, if set, is a range that the undo returns as a whole, so a move within it loses nothing.
	restored *api.Range

	// keys has the hashes of the keys, and revisions those that are known to have written one of them.
	keys      map[uint64]bool
	revisions map[int64]bool
	// The revisions after since and before until may have written one too.
	since, until int64
}

func newDiscards(ranges api.Ranges, restored *api.Range) *discards {
	return &discards{ranges: ranges, restored: restored, keys: map[uint64]bool{}, revisions: map[int64]bool{}}
}

// add records a key if the action discards what was written to it after a revision.
func (d *discards) add(action Action, now *mvccpb.KeyValue, after int64) {
	if action != Delete && action != Revert {
		return
	}
	d.keys[maphash.Bytes(hashSeed, now.GetKey())] = true
	d.revisions[now.GetModRevision()] = true
	since := max(after, now.GetCreateRevision()-1)
	if now.GetModRevision() > since+1 {
		d.since, d.until = min(cmp.Or(d.since, since), since), max(d.until, now.GetModRevision())
	}
}

// addEarlierWrites adds the revisions whose writes to the keys may have been overwritten since.
func (d *discards) addEarlierWrites(ctx context.Context, c *Cluster) error {
	if d.until == 0 {
		return nil
	}
	for _, keys := range d.ranges {
		changes, err := c.changesIfReadable(ctx, keys, Query{Since: d.since, Until: d.until, Overlapping: true})
		if err != nil {
			return err
		}
		for _, change := range changes {
			for _, revision := range change.Revisions() {
				if revision > d.since && change.Created+change.Updated > 0 {
					d.revisions[revision] = true
				}
			}
		}
	}
	return nil
}

// losesMove reports whether the destination of a move is discarded while its source stays missing. Later puts make no
// difference, but a key that a client has deleted and created again is no longer the moved one.
func (d *discards) losesMove(key *reversal) bool {
	discarded := d.revisions[key.revision()] && d.keys[maphash.Bytes(hashSeed, key.Key())]
	restored := d.restored != nil && Contains(*d.restored, key.source.Key())
	return discarded && key.Now.GetCreateRevision() <= key.revision() && key.source.Now == nil && !restored
}

// check returns a *HalfMoveError if the undo would discard the destination of a move whose source stays missing.
func (d *discards) check(ctx context.Context, c *Cluster) error {
	if len(d.keys) == 0 {
		return nil
	}
	if err := d.addEarlierWrites(ctx, c); err != nil {
		return err
	}
	sorted := slices.Sorted(maps.Keys(d.revisions))
	checkChange := func(ranges api.Ranges, change Change) error {
		relevant := slices.ContainsFunc(change.Revisions(), func(r int64) bool { return d.revisions[r] })
		if !relevant || change.Deleted == 0 || IsUndo(change.Undo) { // the undo of a move has only returned the value
			return nil
		}
		whole, err := Find(ctx, c, ranges, change.Revision)
		if err != nil {
			return err
		}
		half, err := c.findMoved(ctx, c, whole, d.losesMove)
		if half != nil {
			return c.halfMove(ctx, c, whole, half)
		}
		return err
	}
	return c.checkWidely(ctx, func(ranges api.Ranges) error {
		sources := ranges
		if d.restored != nil {
			sources = without(ranges, *d.restored)
		}
		for _, keys := range sources {
			q := Query{Keys: keys, Since: sorted[0] - 1, Until: sorted[len(sorted)-1], Overlapping: true}
			for change, err := range c.Changes(ctx, q) {
				if err == nil {
					err = checkChange(ranges, change)
				}
				if _, cut := errors.AsType[*CutError](err); err != nil && !cut {
					return err
				}
			}
		}
		return nil
	})
}
