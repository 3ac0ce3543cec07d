package history

import (
	"context"
	"errors"

	"github.com/holdfastdb/holdfast/services/api"
)

// ErrNoMatch means that a selection of keys is empty, and so was probably mistyped.
var ErrNoMatch = errors.New("no key matches")

// CheckExisted is for keys that exist neither now nor at a revision of past, which is the cluster or a backup. It
// returns ErrNoMatch unless they have existed at another time, as when an earlier undo has deleted them. It searches
// the cluster's whole history, but a backup, which is slow to read, only after the revision.
func (c *Cluster) CheckExisted(ctx context.Context, keys api.Range, past Source, revision int64) error {
	err := findChange(ctx, c, Query{Keys: keys})
	if backup, ok := past.(Timeline); ok && errors.Is(err, ErrNoMatch) {
		return findChange(ctx, backup, Query{Keys: keys, Since: revision})
	}
	return err
}

// CheckMatches returns ErrNoMatch unless one of the keys exists in the source, or has a change that it still has.
func CheckMatches(ctx context.Context, source Source, keys api.Range) error {
	exists := false
	err := source.View(ctx, When{}, keys, func(now State) error {
		for _, err := range now.Scan(ctx) {
			exists = true
			return err
		}
		return nil
	})
	if err != nil || exists {
		return err
	}
	return findChange(ctx, source, Query{Keys: keys})
}

// findChange returns ErrNoMatch unless the source still has a change that the query selects.
func findChange(ctx context.Context, source Source, q Query) error {
	q.Limit = 1
	for _, err := range source.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); !cut {
			return err
		}
	}
	return ErrNoMatch
}
