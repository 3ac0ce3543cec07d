package mvcc

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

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

// Collects returns an upper limit on the keys that a range request holds in memory. It does not scan the index.
func (s *snapshot) Collects(req *pb.RangeRequest) int64 {
	keys := span{req.GetKey(), req.GetRangeEnd()}
	switch {
	case req.GetCountOnly():
		return 0
	case keys.single():
		return 1
	}
	end := s.tree.root.size
	if !keys.open() {
		end = s.tree.rank(borrow(keys.end))
	}
	return min(int64(max(0, end-s.tree.rank(borrow(keys.key)))), collectLimit(req))
}
