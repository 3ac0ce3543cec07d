package request

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// change is one revision, or all revisions of an undo.
type change struct {
	mvcc.Summary
	undo *historyv1.Undo
}

// findChanges returns a page of changes, newest first, and whether there are older ones. undos has
// the revisions that are listed together; see undolog.Log.Undos.
func findChanges(
	keys *mvcc.View, undos map[int64]*historyv1.Undo, request *historyv1.ListChangesRequest,
) (changes []change, more bool) {
	from, to := request.GetMinRevision(), cmp.Or(request.GetMaxRevision(), keys.Revision())
	limit := int(min(cmp.Or(request.GetLimit(), changesDefault), changesMax))
	ofUndo := func(revision int64) bool { return undos[revision] != nil }
	summaries, more := keys.Summaries(request.GetKey(), request.GetRangeEnd(), from, to, limit, ofUndo)
	for _, s := range summaries {
		changes = append(changes, change{Summary: s})
	}
	if more {
		from = summaries[len(summaries)-1].Revision
	}
	// An undo that has a revision on this page may have begun before it.
	oldest := int64(math.MaxInt64)
	onPage := map[*historyv1.Undo]int64{}
	for revision, undo := range undos {
		if from <= revision && revision <= to {
			onPage[undo] = undo.GetFirstRevision()
			oldest = min(oldest, undo.GetFirstRevision())
		}
	}
	if len(onPage) == 0 {
		return changes, more
	}
	groupOf := func(revision int64) int64 { return onPage[undos[revision]] }
	for first, total := range keys.Totals(request.GetKey(), request.GetRangeEnd(), oldest, groupOf) {
		if request.GetOverlappingUndos() || from <= total.Revision && total.Revision <= to {
			undo := undos[first]
			undo.Revisions = slices.Sorted(maps.Keys(total.Revisions))
			changes = append(changes, change{total.Summary, undo})
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(b.Revision, a.Revision) })
	return changes[:min(limit, len(changes))], more || len(changes) > limit
}
