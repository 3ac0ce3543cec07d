package mvcc

import (
	"cmp"
	"slices"
)

// Summary describes what one main revision did to a range of keys.
type Summary struct {
	Revision                  int64
	Created, Updated, Deleted int64
	// Prefix is the longest common prefix of the keys.
	Prefix string
	// Puts are the revisions under which the new values are stored.
	Puts []Revision
}

// Summaries returns the newest revisions in [from, to] that changed a key of the range, newest first and at most limit
// of them. more reports whether there are older ones. It leaves out those at or below the compact revision, and
// those for which skip, if it is not nil, returns true.
//
// It reads no values, and visits each index entry of the range once, however old its changes are. Its memory is
// proportional to limit.
func (v *View) Summaries(
	key, end []byte, from, to int64, limit int, skip func(revision int64) bool,
) (summaries []Summary, more bool) {
	n := newest{from: max(from, v.compact+1), keep: limit + 1}
	v.eachChange(span{key, end}, min(to, v.rev), func(key string, r record) bool {
		if r.rev.Main < n.from {
			return false
		}
		if skip == nil || !skip(r.rev.Main) {
			n.add(key, r)
		}
		return true
	})
	slices.Reverse(n.summaries)
	return n.summaries[:min(limit, len(n.summaries))], len(n.summaries) > limit
}

// eachChange visits the changes of each key up to revision to, newest first. It moves on to the next key
// once visit returns false.
func (v *View) eachChange(keys span, to int64, visit func(key string, r record) bool) {
	v.scan(keys, func(key string, h history) bool {
		if key == "" { // marks a revision bump; see Loader.Add
			return true
		}
		rest := h.records
		if h.last.rev.Main > to {
			rest, _ = rest.split(to)
		}
		for more := true; more && len(rest) > 0; {
			var r record
			r, rest = rest.last()
			more = visit(key, r)
		}
		return true
	})
}

// newest collects the summaries of the newest revisions from changes in any order.
type newest struct {
	summaries []Summary // in revision order; at most twice keep
	keep      int
	// from is the oldest revision that can still be among the newest. It only rises, so the summaries from it on
	// are complete.
	from int64
}

func (n *newest) add(key string, r record) {
	i, found := slices.BinarySearchFunc(n.summaries, r.rev.Main, func(s Summary, main int64) int { return cmp.Compare(s.Revision, main) })
	if !found {
		n.summaries = slices.Insert(n.summaries, i, Summary{Revision: r.rev.Main, Prefix: key})
	}
	n.summaries[i].add(key, r)
	if len(n.summaries) >= 2*n.keep {
		n.summaries = slices.Delete(n.summaries, 0, n.keep)
		n.from = n.summaries[0].Revision
	}
}

func (s *Summary) add(key string, r record) {
	s.Prefix = s.Prefix[:commonPrefixLen(key, s.Prefix)]
	switch {
	case r.tombstone():
		s.Deleted++
		return
	case r.version == 1:
		s.Created++
	default:
		s.Updated++
	}
	s.Puts = append(s.Puts, r.rev)
}
