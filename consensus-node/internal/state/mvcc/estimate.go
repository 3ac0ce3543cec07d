package mvcc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// returnedKeys returns the number of keys in the response of a range.
func (v *View) returnedKeys(req *pb.RangeRequest) int64 {
	keys := v.Collects(req)
	if req.GetLimit() > 0 {
		return min(keys, req.GetLimit())
	}
	return keys
}

// estimateRange returns the approximate size of the key-values that a range of many keys without filters
// returns. It reads at most sampleValues of them. It returns 0 for a revision that cannot be read, and if so
// many keys of the sample do not exist at that revision that the others say little.
func (v *View) estimateRange(req *pb.RangeRequest, vals Rows) int64 {
	rev, err := v.readRevision(req.GetRevision())
	indexed := v.CollectsAtMost(req)
	if err != nil || indexed == 0 {
		return 0
	}
	var bytes, existing int64
	first, samples := int64(v.tree.rank(nocopy.String(req.GetKey()))), min(indexed, sampleValues)
	for i := range samples { // spread evenly, because deleted keys are often adjacent
		sampled := v.tree.historyAt(int(first + (2*i+1)*indexed/(2*samples)))
		if r, ok := sampled.at(rev); ok {
			data, _ := vals.Row(r.rev) // the read itself reports an error
			bytes += int64(fieldSize(compressed.Size(data)))
			existing++
		}
	}
	const existingShareMin = 4
	if existing*existingShareMin < samples {
		return 0
	}
	return v.returnedKeys(req) * bytes / existing
}
