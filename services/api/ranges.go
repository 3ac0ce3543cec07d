package api

import (
	"cmp"
	"slices"
	"sort"
)

// Range is a set of keys in etcd's encoding: End is empty for the single key Key, "\x00" for all keys
// from Key on, and otherwise the first key above the range.
type Range struct{ Key, End string }

// open is the End of a range without an upper limit.
const open = "\x00"

// Ranges is a set of keys, as sorted ranges that neither overlap nor touch and have an End. The zero
// value is empty.
type Ranges []Range

// AllKeys returns the set of all keys.
func AllKeys() Ranges { return Ranges{{End: open}} }

// MergeRanges returns the union of the ranges.
func MergeRanges(ranges []Range) (merged Ranges) {
	for _, r := range slices.SortedFunc(slices.Values(ranges), func(a, b Range) int { return cmp.Compare(a.Key, b.Key) }) {
		if r == (Range{}) {
			continue // the End computed below would be "\x00", which means no upper limit
		}
		r.End = cmp.Or(r.End, r.Key+"\x00")
		last := len(merged) - 1
		switch {
		case r.End != open && r.End <= r.Key: // empty
		case last < 0 || merged[last].End != open && merged[last].End < r.Key:
			merged = append(merged, r)
		case merged[last].End != open && (r.End == open || r.End > merged[last].End):
			merged[last].End = r.End
		}
	}
	return merged
}

// Covers reports whether the set contains all keys of the range from key to end, in the encoding of
// Range. As in etcd, an empty range counts as its first key.
func (rs Ranges) Covers(key, end string) bool {
	limit, ok := rs.limit(key)
	return ok && (limit == open || end != open && end <= limit)
}

// CoversKeys reports whether the set contains every key of a sorted collection. next returns the first key of
// the collection at or above from. It is called at most len(rs)+1 times.
func (rs Ranges) CoversKeys(next func(from string) (key string, ok bool)) bool {
	for from := ""; from != open; {
		key, ok := next(from)
		if !ok {
			break
		}
		if from, ok = rs.limit(key); !ok {
			return false
		}
	}
	return true
}

// limit returns the End of the range that contains key, and whether there is one.
func (rs Ranges) limit(key string) (end string, ok bool) {
	i := sort.Search(len(rs), func(i int) bool { return rs[i].Key > key }) - 1
	if i < 0 || rs[i].End != open && rs[i].End <= key {
		return "", false
	}
	return rs[i].End, true
}
