package describe

import (
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

const (
	// negligibleShare is the share of the bytes in use up to which a compaction is not worth recommending.
	negligibleShare = 0.01
	// Limits on the work of noHistory: the revisions that it visits in the index, and those whose size it reads.
	visitsMax, readsMax = 1_000_000, 1000
)

// noHistory reports whether a compaction would free a negligible share of the bytes in use. It returns false if that would
// take too long to find out. row returns a revision as it is stored.
func noHistory(kv *mvcc.View, row func(mvcc.Revision) ([]byte, error), inUse int64) bool {
	var visits, reads, bytes int64
	none := true
	kv.EachRevision("", func(_ string, rev mvcc.Revision, current bool) bool {
		if visits++; !current {
			stored, _ := row(rev) // an old revision may be compacted already
			reads, bytes = reads+1, bytes+int64(len(stored))
		}
		none = visits <= visitsMax && reads <= readsMax && float64(bytes) <= negligibleShare*float64(inUse)
		return none
	})
	return none
}
