package runninghash

import (
	"cmp"
	"slices"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Differs compares the record, as of the recent index head, with another member's report. It returns an index at or
// before which the two have applied different entries, or 0 if it finds no difference.
func (r *Record) Differs(head uint64, theirs *peerv1.History) uint64 {
	if theirs.GetHead() == nil {
		return 0
	}
	own := r.Report(head, nil)
	if index := cmp.Or(otherTerm(own, theirs), otherTerm(theirs, own)); index != 0 {
		return index
	}
	points := slices.Concat(theirs.GetMarks(), theirs.GetPoints(), []*peerv1.HistoryPoint{{Index: theirs.GetBase()}, theirs.GetHead()})
	slices.SortFunc(points, func(a, b *peerv1.HistoryPoint) int { return cmp.Compare(a.GetIndex(), b.GetIndex()) })
	var offset uint64
	compared := false
	for _, point := range points {
		sum, known := r.sumAt(point.GetIndex())
		if !known || point.GetIndex() > head {
			continue
		}
		if compared && sum-point.GetSum() != offset {
			return point.GetIndex()
		}
		offset, compared = sum-point.GetSum(), true
	}
	return 0
}

// otherTerm returns the index of a mark of a at which b has an entry of another term, or 0. A record that begins in
// a database of etcd may not know its first term.
func otherTerm(a, b *peerv1.History) uint64 {
	for _, mark := range a.GetMarks() {
		var before *peerv1.HistoryPoint
		for _, other := range b.GetMarks() {
			if other.GetIndex() <= mark.GetIndex() {
				before = other
			}
		}
		if before.GetTerm() != 0 && mark.GetTerm() != 0 && mark.GetIndex() <= b.GetHead().GetIndex() && before.GetTerm() != mark.GetTerm() {
			return mark.GetIndex()
		}
	}
	return 0
}
