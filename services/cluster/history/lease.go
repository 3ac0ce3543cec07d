package history

import (
	"context"
	"errors"
	"maps"

	"github.com/holdfastdb/holdfast/services/api"
)

// EstimatedTTL is the TTL in seconds with which a lease is granted again if its old one is unknown.
const EstimatedTTL = 60

// Leases says which keys with a lease a plan may write. Locks, elections and registrations are such
// keys. Their clients do not notice a deletion, so a second one can take the lock. And a lock that was
// released looks just like a key that was deleted by mistake.
type Leases uint8

const (
	// SkipLeases skips each key that has or had a lease.
	SkipLeases Leases = iota
	// ExcludeLeases leaves such keys alone too, but as the user's choice, so they do not count as skipped.
	ExcludeLeases
	// IncludeLeases treats them like other keys. It needs the user's consent.
	IncludeLeases
)

// Decide returns the action that removes a difference, or the reason not to.
func (l Leases) Decide(d Difference) Action {
	then, now := d.Then.GetLease(), d.Now.GetLease()
	switch {
	case d.None():
		return Unchanged
	case (then != 0 || now != 0) && l == ExcludeLeases:
		return Excluded
	case then != 0 && now != 0 && then != now:
		// The old lease may still exist: it has not expired yet, or an earlier run has granted it again.
		return SkipLease
	case (then != 0 || now != 0) && l == SkipLeases:
		return SkipLeased
	case d.Then == nil:
		return Delete
	case d.Now == nil:
		return Recreate
	}
	return Revert
}

// LastWithoutLease returns the newest revision up to until whose change has a label or a key without a lease, or 0.
// passed is the number of later changes. It returns a *CutError if the source has only such later changes left.
func (c *Cluster) LastWithoutLease(
	ctx context.Context, source Source, ranges []api.Range, until int64,
) (revision int64, passed int, _ error) {
	var cut error
	leased := map[int64]bool{}
	for _, keys := range ranges {
		for change, err := range source.Changes(ctx, Query{Keys: keys, Since: revision, Until: until}) {
			if _, isCut := errors.AsType[*CutError](err); isCut {
				cut = err
				break
			} else if err != nil {
				return 0, 0, err
			}
			only, err := c.onlyLeased(ctx, source, Part{Keys: keys, Change: change})
			if err != nil {
				return 0, 0, err
			} else if !only {
				revision = change.Revision
				break
			}
			leased[change.Revision] = true
		}
	}
	maps.DeleteFunc(leased, func(r int64, _ bool) bool { return r <= revision })
	if revision == 0 {
		return 0, len(leased), cut
	}
	return revision, len(leased), nil
}

// onlyLeased reports whether a part has no label, and each of its keys had a lease before or after it.
func (c *Cluster) onlyLeased(ctx context.Context, source Source, part Part) (bool, error) {
	change := part.Change
	if change.Undo != nil {
		return false, nil
	}
	if source == Source(c) && change.Keys() == 1 { // the usual registration needs no watch, which is slow on etcd
		for _, revision := range []int64{change.Revision, change.Revision - 1} {
			found, err := c.at(revision, part.narrowed()).Get(ctx, [][]byte{change.Key})
			if err != nil || found[0].GetLease() != 0 {
				return err == nil, err
			}
		}
		return false, nil
	}
	r := reverter{cluster: c, source: source}
	err := r.walk(ctx, []Part{part}, func(group []*reversal) error {
		for _, key := range group {
			if key.Then.GetLease() == 0 && After(key.event).GetLease() == 0 {
				return errFound
			}
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return false, nil
	}
	return err == nil, err
}
