package calls

import (
	"math"
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// unknownIndex is the index of a write whose leader reports none, because it has just stopped.
// No member reaches it, so a call that waits for it takes a read index.
const unknownIndex = math.MaxUint64

// writtenIndex is a log index that covers the writes that have been answered. Unlike a revision, it also covers
// grants, alarms, compactions and changes of the member list.
type writtenIndex struct{ index atomic.Uint64 }

func (w *writtenIndex) record(answer *consensusv1.Answer) {
	index := answer.GetAppliedIndex()
	if index == 0 {
		w.index.Store(unknownIndex)
		return
	}
	for known := w.index.Load(); index > known || known == unknownIndex; known = w.index.Load() {
		if w.index.CompareAndSwap(known, index) {
			return
		}
	}
}

// minIndex returns the value of consensusv1.Call.MinIndex for a method.
func (w *writtenIndex) minIndex(method consensusv1.Method) uint64 {
	if method != consensusv1.Method_METHOD_STATUS {
		return 0
	}
	return max(1, w.index.Load())
}
