package overview

import (
	"cmp"
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// mergeEvents returns the members' events, oldest first. Most are seen by every member, and count with the earliest
// time. An event is a new one if its member has already reported the last one with that text.
func mergeEvents(members []member) (merged []*statusv1.Event) {
	type report struct {
		*statusv1.Event
		by uint64
	}
	var reports []report
	for _, m := range members {
		for _, event := range m.description.GetEvents() {
			reports = append(reports, report{event, m.ID})
		}
	}
	slices.SortStableFunc(reports, func(a, b report) int { return cmp.Compare(b.GetAgeMs(), a.GetAgeMs()) })
	witnesses := map[string][]uint64{}
	for _, r := range reports {
		seen := witnesses[r.GetText()]
		if len(seen) == 0 || slices.Contains(seen, r.by) {
			merged, seen = append(merged, r.Event), nil
		}
		witnesses[r.GetText()] = append(seen, r.by)
	}
	return merged
}
