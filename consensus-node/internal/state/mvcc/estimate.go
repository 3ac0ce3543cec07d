package mvcc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// estimateRange returns the approximate size of the key-values that a range of many keys without filters
// returns. It reads at most sampleValues of them, and returns 0 for a revision that cannot be read.
func (v *View) estimateRange(req *pb.RangeRequest, vals Rows) int64 {
	rev, err := v.readRevision(req.GetRevision())
	keys := v.Collects(req)
	if err != nil || keys == 0 {
		return 0
	}
	var bytes int64
	first, samples := int64(v.tree.rank(borrow(req.GetKey()))), min(keys, sampleValues)
	for i := range samples { // spread evenly, because deleted keys are often adjacent
		sampled := v.tree.historyAt(int(first + (2*i+1)*keys/(2*samples)))
		if r, ok := sampled.at(rev); ok {
			data, _ := vals.Row(r.rev) // the read itself reports an error
			bytes += int64(fieldSize(compressed.Size(data)))
		}
	}
	if req.GetLimit() > 0 {
		keys = min(keys, req.GetLimit())
	}
	return keys * bytes / samples
}
