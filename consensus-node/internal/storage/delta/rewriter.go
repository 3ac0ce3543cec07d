package delta

import (
	"slices"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// familiesMin is the least number of recently used families that a Rewriter remembers. An Encoder has no more bases
// to choose from at one time.
const familiesMin = candidatesMax

// Origin describes how the source of a copy stores a row.
type Origin struct {
	// Family is the row's base, or the row itself if it is a base. It is zero for a row that is neither.
	Family compressed.Revision
	// Bytes is the stored size of the row.
	Bytes int
}

// Rewriter compresses the rows of a copy of a database, in revision order, so that they take about as little space as
// in the source, or less. It is not safe for concurrent use.
//
// The neighbors of a key differ between the source and the copy, which lacks the compacted rows. So the Rewriter also
// tries the bases that it has chosen for the row's family, and it skips no row.
type Rewriter struct {
	encoder *Encoder
	// recent and older map a family to its latest bases in the copy. older is discarded when recent is full.
	recent, older map[compressed.Revision][]*candidate
}

// NewRewriter returns a Rewriter that uses e, which can continue with new rows after the copy.
func NewRewriter(e *Encoder) *Rewriter {
	return &Rewriter{encoder: e, recent: map[compressed.Revision][]*candidate{}}
}

// Encode is Encoder.Encode for a row that is copied.
func (r *Rewriter) Encode(rev compressed.Revision, plain []byte, origin Origin, find func(compressed.Revision) []byte) (row []byte, base compressed.Revision) {
	bases, ok := r.recent[origin.Family]
	if !ok {
		bases = r.older[origin.Family]
	}
	row, base, chosen := r.encoder.encode(rev, plain, hint{bases: bases, rowBytes: origin.Bytes}, find)
	if origin.Family == (compressed.Revision{}) || chosen == nil {
		return row, base
	}
	if !slices.Contains(bases, chosen) {
		// The rows of a family can match separate parts of a compacted base, but no more than baseSizeFactor.
		bases = append([]*candidate{chosen}, bases[:min(len(bases), baseSizeFactor-1)]...)
	}
	if r.recent[origin.Family] = bases; len(r.recent) >= familiesMin {
		r.recent, r.older = map[compressed.Revision][]*candidate{}, r.recent
	}
	return row, base
}
