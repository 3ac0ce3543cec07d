package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/holdfastdb/holdfast/services/api"
)

// This file recognizes moves, so that an undo takes back both sides of one or neither. etcd and backups have no
// labels, so a move is known by its effect: each put of its revision has the value of a key that the revision deleted.

// HalfMoveError says that an undo would take back only one side of a move.
type HalfMoveError struct {
	// Revisions names the move for an undo.
	Revisions List
	// From and To are one of the moved keys. They are nil if the user may not read the source.
	From, To []byte
}

func (e *HalfMoveError) Error() string {
	if e.From == nil {
		return fmt.Sprintf("revision %s is a move whose source this user may not read, "+
			"and a move is taken back only whole", e.Revisions)
	}
	return fmt.Sprintf("revision %s moved %q to %q, and only one of them is selected, "+
		"but a move is taken back only whole", e.Revisions, e.From, e.To)
}

// mayBeMove reports whether the numbers of keys in the parts of a change are those of a move.
func mayBeMove(parts []Part) bool {
	const extraMax = 1024 // the extra keys that a move deletes must fit into its one transaction
	var puts, deletions int64
	for _, part := range parts {
		puts += part.Change.Created + part.Change.Updated
		deletions += part.Change.Deleted
	}
	return puts > 0 && deletions >= puts && deletions <= puts+extraMax
}

// linkMoves links each put to a deletion of the same value in the same revision, if there is one.
func linkMoves(group []*reversal) {
	type content struct {
		revision int64
		hash     uint64
	}
	seed, deletions := maphash.MakeSeed(), map[content][]*reversal{}
	for _, key := range group {
		if After(key.event) == nil && key.Then != nil {
			c := content{key.revision(), maphash.Bytes(seed, key.Then.GetValue())}
			deletions[c] = append(deletions[c], key)
		}
	}
	for _, key := range group {
		put := After(key.event)
		if put == nil {
			continue
		}
		c := content{key.revision(), maphash.Bytes(seed, put.GetValue())}
		if len(deletions[c]) == 0 {
			continue
		}
		// Both sides are in the same order, so the first deletion is the source. An extra key that the move has
		// deleted at its destination may have the same value, but has more in common with the put's key.
		key.source = slices.MinFunc(deletions[c], func(a, b *reversal) int {
			return commonPrefixBytes(a.Key(), put.GetKey()) - commonPrefixBytes(b.Key(), put.GetKey())
		})
		key.source.movedAway = true
		deletions[c] = slices.DeleteFunc(deletions[c], func(r *reversal) bool { return r.movedAway })
	}
}

func allPutsAreMoves(group []*reversal) bool {
	return !slices.ContainsFunc(group, func(r *reversal) bool { return After(r.event) != nil && r.source == nil })
}

// findMoved returns the first destination of a moved key in a change for which wanted is true, or nil.
func (c *Cluster) findMoved(
	ctx context.Context, source Source, parts []Part, wanted func(*reversal) bool,
) (found *reversal, _ error) {
	if !mayBeMove(parts) {
		return nil, nil
	}
	r := reverter{cluster: c, source: source}
	err := r.walk(ctx, parts, func(group []*reversal) error {
		i := slices.IndexFunc(group, func(key *reversal) bool { return key.source != nil && wanted(key) })
		if i < 0 || !allPutsAreMoves(group) {
			return nil
		}
		found = group[i]
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return found, err
}

// errFound ends a walk early.
var errFound = errors.New("the search has ended")

// checkWidely runs a check on all keys or, if the user may not read those, on the readable ones. A check that
// cannot read the history passes.
func (c *Cluster) checkWidely(ctx context.Context, check func(api.Ranges) error) error {
	err := check(api.Ranges{Prefix("")})
	if denied(err) && c.User != "" {
		var ranges api.Ranges
		if ranges, err = c.Readable(ctx); err == nil {
			err = check(ranges)
		}
	}
	if _, cut := errors.AsType[*CutError](err); cut || denied(err) || errors.Is(err, errUnprovable) {
		return nil
	}
	return err
}

// checkBothSides returns a *HalfMoveError if the parts have only one side of a moved key.
func (c *Cluster) checkBothSides(ctx context.Context, source Source, parts []Part) error {
	selected := func(key []byte) bool {
		return slices.ContainsFunc(parts, func(p Part) bool { return Contains(p.Keys, key) })
	}
	newest := Newest(parts)
	return c.checkWidely(ctx, func(ranges api.Ranges) error {
		whole, err := Find(ctx, source, ranges, newest.Revision)
		if newest.listed != nil {
			whole, err = c.FindListed(ctx, ranges, ListOf(newest.listed))
		}
		if err != nil || countKeys(whole) == countKeys(parts) {
			return err
		}
		half, err := c.findMoved(ctx, source, whole, func(key *reversal) bool {
			return selected(key.Key()) != selected(key.source.Key())
		})
		if half != nil {
			return c.halfMove(ctx, source, whole, half)
		}
		return err
	})
}

// halfMove returns the *HalfMoveError for a moved key of a whole change.
func (c *Cluster) halfMove(ctx context.Context, source Source, whole []Part, moved *reversal) (err error) {
	revisions := Newest(whole).listed
	if revisions == nil && source == Source(c) {
		if revisions, err = c.RestOfMove(ctx, whole); err != nil {
			return err
		}
	}
	if revisions == nil {
		revisions = []int64{Newest(whole).Revision}
	}
	return &HalfMoveError{Revisions: ListOf(revisions), From: moved.source.Key(), To: moved.Key()}
}

func countKeys(parts []Part) (keys int64) {
	for _, part := range parts {
		keys += part.Change.Keys()
	}
	return keys
}

// without returns the parts of the ranges that are outside a hole.
func without(ranges api.Ranges, hole api.Range) (rest []api.Range) {
	if hole.End == "" {
		hole.End = hole.Key + "\x00"
	}
	for _, r := range ranges {
		if r.Key < hole.Key {
			before := r
			if r.End == noLimit || r.End > hole.Key {
				before.End = hole.Key
			}
			rest = append(rest, before)
		}
		if hole.End != noLimit && (r.End == noLimit || r.End > hole.End) {
			rest = append(rest, api.Range{Key: max(r.Key, hole.End), End: r.End})
		}
	}
	return rest
}

// RestOfMove is for a change without a label. If that is one transaction of a larger move, it returns the revisions of
// that move which are near it, including its own. Otherwise it returns nil.
func (c *Cluster) RestOfMove(ctx context.Context, parts []Part) (revisions []int64, _ error) {
	change := Newest(parts)
	if change.Undo != nil || change.UndoKnown || !mayBeMove(parts) {
		return nil, nil
	}
	if descending, err := parts[0].MayBeUndo(ctx, c); !descending { // a move of one transaction ascends
		return nil, err
	}
	moved, err := c.findMoved(ctx, c, parts, func(*reversal) bool { return true })
	if moved == nil {
		return nil, err
	}
	const nearRevisions = 4096
	from, to := prefixesOf(moved.source.Key(), moved.Key())
	q := Query{Since: max(change.Revision-nearRevisions, 0), Until: min(change.Revision+nearRevisions, c.revision)}
	atSource, err := c.changesIfReadable(ctx, Prefix(from), q)
	if err != nil {
		return nil, err
	}
	deleted := map[int64]int64{}
	for _, near := range atSource {
		deleted[near.Revision] = near.Deleted
		switch refills := near.Deleted == 0 && near.Created >= descendingKeys; { // as between two moves
		case refills && near.Revision < change.Revision:
			q.Since = max(q.Since, near.Revision)
		case refills:
			q.Until = min(q.Until, near.Revision)
		}
	}
	atDestination, err := c.changesIfReadable(ctx, Prefix(to), q)
	if err != nil {
		return nil, err
	}
	for _, near := range atDestination {
		if puts := near.Created + near.Updated; puts > 0 && puts == deleted[near.Revision] {
			revisions = append(revisions, near.Revision)
		}
	}
	if len(revisions) <= 1 {
		return nil, nil
	}
	slices.Sort(revisions)
	return revisions, nil
}

// changesIfReadable returns the changes of some keys in a query's revisions, as far as they can be read.
func (c *Cluster) changesIfReadable(ctx context.Context, keys api.Range, q Query) (changes []Change, _ error) {
	q.Keys = keys
	for change, err := range c.Changes(ctx, q) {
		if _, cut := errors.AsType[*CutError](err); cut || denied(err) {
			break
		} else if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// prefixesOf returns two keys without the end that they have in common, except for a part of it up to a slash.
func prefixesOf(from, to []byte) (string, string) {
	common := 0
	for common < min(len(from), len(to)) && from[len(from)-1-common] == to[len(to)-1-common] {
		common++
	}
	common -= bytes.IndexByte(from[len(from)-common:], '/') + 1
	return string(from[:len(from)-common]), string(to[:len(to)-common])
}
