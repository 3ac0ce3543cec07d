package history

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/services/api"
)

// List is a set of revisions, written as in "7-9,12". It names a change of several transactions that has no label.
type List []span

// span has the revisions from first to last, inclusive.
type span struct{ first, last int64 }

// ParseList returns the list that a text names, and whether the text is one. Its revisions must ascend.
func ParseList(text string) (list List, ok bool) {
	var previous int64
	for item := range strings.SplitSeq(text, ",") {
		firstText, lastText, isSpan := strings.Cut(item, "-")
		if !isSpan {
			lastText = firstText
		}
		first, firstErr := strconv.ParseInt(firstText, 10, 64)
		last, lastErr := strconv.ParseInt(lastText, 10, 64)
		if firstErr != nil || lastErr != nil || first <= previous || last < first {
			return nil, false
		}
		list, previous = append(list, span{first, last}), last
	}
	return list, true
}

// ListOf returns the list of some revisions, which must ascend.
func ListOf(revisions []int64) (list List) {
	for _, revision := range revisions {
		if n := len(list); n > 0 && list[n-1].last == revision-1 {
			list[n-1].last = revision
		} else {
			list = append(list, span{revision, revision})
		}
	}
	return list
}

func (l List) String() string {
	items := make([]string, len(l))
	for i, s := range l {
		items[i] = strconv.FormatInt(s.first, 10)
		if s.last != s.first {
			items[i] += fmt.Sprint("-", s.last)
		}
	}
	return strings.Join(items, ",")
}

func (l List) contains(revision int64) bool {
	return slices.ContainsFunc(l, func(s span) bool { return s.first <= revision && revision <= s.last })
}

// FindListed is [Find] for the sum of the changes that have a revision of a list.
func (c *Cluster) FindListed(ctx context.Context, ranges []api.Range, list List) (parts []Part, _ error) {
	for _, keys := range ranges {
		var sum Change
		q := Query{Keys: keys, Since: list[0].first - 1, Until: list[len(list)-1].last, Overlapping: true}
		for change, err := range c.Changes(ctx, q) {
			switch {
			case err != nil:
				return nil, err
			case !slices.ContainsFunc(change.Revisions(), list.contains):
				continue
			case change.Undo.GetIncomplete():
				return nil, errIncomplete(change)
			case sum.listed == nil:
				sum.Revision, sum.Key = change.Revision, change.Key
			}
			sum.addCounts(change)
			sum.listed = append(sum.listed, change.Revisions()...)
		}
		if sum.listed != nil {
			slices.Sort(sum.listed)
			parts = append(parts, Part{Keys: keys, Change: sum})
		}
	}
	return parts, nil
}
