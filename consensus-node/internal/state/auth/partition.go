package auth

import (
	"maps"
	"slices"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// Restricted reports whether auth is enabled and a user lacks the role root. Only then does the cluster have data, if only
// password hashes, that one of its clients may not read.
func (v *View) Restricted() (restricted bool) {
	if v.enabled {
		v.users.Scan(func(_ string, u *User) bool {
			restricted = !u.root
			return !restricted
		})
	}
	return restricted
}

// Partition divides the keys into intervals, within each of which all keys have the same readers. It is immutable.
type Partition struct {
	// starts holds the first key of each interval but the first, in order.
	starts []string
	// writeOnly holds the keys that a user may write but not read.
	writeOnly api.Ranges
}

// Partition returns the partition by the current permissions, whether or not auth is enabled.
func (v *View) Partition() *Partition {
	var writeOnly []api.Range
	starts := map[string]bool{}
	v.users.Scan(func(_ string, u *User) bool {
		for _, r := range u.read {
			starts[r.Key], starts[r.End] = true, true
		}
		for _, r := range u.write {
			writeOnly = appendUncovered(writeOnly, r, u.read)
		}
		return true
	})
	return &Partition{starts: slices.Sorted(maps.Keys(starts)), writeOnly: api.MergeRanges(writeOnly)}
}

// noLimit is the End of a range without an upper limit.
const noLimit = "\x00"

// appendUncovered appends the parts of r that are not in covered.
func appendUncovered(parts []api.Range, r api.Range, covered api.Ranges) []api.Range {
	below := func(key, end string) bool { return end == noLimit || key < end }
	for _, c := range covered {
		if !below(c.Key, r.End) {
			break
		}
		if !below(r.Key, c.End) {
			continue
		}
		if r.Key < c.Key && c.Key != noLimit { // no key sorts below "\x00"
			parts = append(parts, api.Range{Key: r.Key, End: c.Key})
		}
		if c.End == noLimit || !below(c.End, r.End) {
			return parts
		}
		r.Key = c.End
	}
	return append(parts, r)
}

// Together reports whether two keys are in one interval, and every user who may write one of them may also read it. A user
// who can change or choose the value of one may then read the other.
func (p *Partition) Together(a, b []byte) bool {
	first, second := nocopy.String(a), nocopy.String(b)
	return p.interval(first) == p.interval(second) && !p.writeOnly.Covers(first, "") && !p.writeOnly.Covers(second, "")
}

func (p *Partition) interval(key string) int {
	i, found := slices.BinarySearch(p.starts, key)
	if found {
		i++
	}
	return i
}
