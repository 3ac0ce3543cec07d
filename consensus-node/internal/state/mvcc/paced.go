package mvcc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// stepEntries is the number of index entries that a paced scan visits in one step.
const stepEntries = 128

// Paced returns a view of the same state whose scans of the index call step regularly. step may block. If it
// returns an error, the scan ends early and the caller must discard the result.
func (v *View) Paced(step func() error) *View {
	paced := *v
	paced.step = step
	return &paced
}

// scan calls fn for every indexed key of a span in key order until it returns false.
func (s *snapshot) scan(keys span, fn func(string, history) bool) {
	if s.step == nil {
		keys.each(&s.tree, fn)
		return
	}
	visited := 0
	keys.each(&s.tree, func(key string, h history) bool {
		visited++
		return (visited%stepEntries != 0 || s.step() == nil) && fn(key, h)
	})
}

// CollectsAtMost returns an upper limit on Collects. It does not scan the index, and so also counts the keys that are
// deleted, that were created after the requested revision, or that a filter drops.
func (s *snapshot) CollectsAtMost(req *pb.RangeRequest) int64 {
	keys := span{req.GetKey(), req.GetRangeEnd()}
	switch {
	case req.GetCountOnly():
		return 0
	case keys.single():
		return 1
	}
	end := s.tree.root.size
	if !keys.open() {
		end = s.tree.rank(nocopy.String(keys.end))
	}
	return min(int64(max(0, end-s.tree.rank(nocopy.String(keys.key)))), collectLimit(req))
}

// Collects returns the number of keys that a range request holds in memory, which is 0 for a compacted revision. A
// future revision counts as the latest, because it may exist when the request runs. Collects may scan the index for a
// request with filters or an earlier revision; see View.Paced.
func (s *snapshot) Collects(req *pb.RangeRequest) int64 {
	rev, err := s.readRevision(min(req.GetRevision(), s.rev))
	if err != nil || req.GetCountOnly() {
		return 0
	}
	keys := span{req.GetKey(), req.GetRangeEnd()}
	if keep := revisionFilter(req); keep != nil {
		return s.countMatches(keys, rev, keep)
	}
	counted := *s
	if rev >= s.tree.root.stable { // the count visits at most two leaves
		counted.step = nil
	}
	return min(counted.count(keys, rev), collectLimit(req))
}
