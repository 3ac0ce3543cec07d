package mvcc

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Range executes a range request. The response header contains only the view's revision. vals is
// not used if the request is count_only. For keys_only it is used only to sort by value, and for
// the leases of keys that have changed since the requested revision.
//
// It returns ErrGRPCFutureRev, ErrGRPCCompacted, ErrGRPCInvalidSortOption, or an error from vals.
func (v *View) Range(req *pb.RangeRequest, vals Values) (*pb.RangeResponse, error) {
	return v.rangeKeys(req, vals, true)
}

// hit is a key matched by a range, with its key-value once loaded.
type hit struct {
	key string
	record
	lease int64
	// superseded is set if the key has changed since record. The index then lacks the lease.
	superseded bool
	kv         *mvccpb.KeyValue
}

// newHit returns the hit for r, a record of h.
func newHit(key string, h *history, r record) hit {
	return hit{key: key, record: r, lease: h.lease, superseded: r.rev != h.last.rev}
}

func (s *snapshot) rangeKeys(req *pb.RangeRequest, vals Values, count bool) (*pb.RangeResponse, error) {
	resp, hits, err := s.rangeHits(req, vals, count)
	if err != nil || hits == nil {
		return resp, err
	}
	if req.KeysOnly {
		resp.Kvs = keysOnly(hits)
		return resp, nil
	}
	if err := loadHits(hits, vals); err != nil {
		return nil, err
	}
	resp.Kvs = make([]*mvccpb.KeyValue, len(hits))
	for i := range hits {
		resp.Kvs[i] = hits[i].kv
	}
	return resp, nil
}

// rangeHits returns a range's response without its key-values, and the hits to load them from.
func (s *snapshot) rangeHits(req *pb.RangeRequest, vals Values, count bool) (*pb.RangeResponse, []hit, error) {
	rev, err := s.readRevision(req.Revision)
	if err != nil {
		return nil, nil, err
	}
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: s.rev}}
	keys := span{req.Key, req.RangeEnd}
	if req.CountOnly {
		resp.Count = s.count(keys, rev)
		return resp, nil, nil
	}
	hits := s.collect(req, rev)
	if req.SortTarget == pb.RangeRequest_VALUE {
		if err := loadHits(hits, vals); err != nil {
			return nil, nil, err
		}
	}
	if err := sortHits(hits, req.SortTarget, req.SortOrder); err != nil {
		return nil, nil, err
	}
	if req.Limit > 0 && int64(len(hits)) > req.Limit {
		hits, resp.More = hits[:req.Limit], true
	}
	if req.KeysOnly {
		if err := loadLeases(hits, vals); err != nil {
			return nil, nil, err
		}
	}
	resp.Count = int64(len(hits))
	if count && (resp.More || HasRevisionFilters(req)) { // as in etcd, neither affects the count
		resp.Count = s.count(keys, rev)
	}
	return resp, hits, nil
}

// countMatches returns the number of keys in a span that pass the filter keep.
func (s *snapshot) countMatches(keys span, rev int64, keep func(record) bool) int64 {
	var n int64
	s.scan(keys, func(_ string, h history) bool {
		if r, ok := h.at(rev); ok && keep(r) {
			n++
		}
		return true
	})
	return n
}

// collect returns the keys that match a range request and its filters, in key order.
func (s *snapshot) collect(req *pb.RangeRequest, rev int64) (hits []hit) {
	limit, keep := collectLimit(req), revisionFilter(req)
	s.scan(span{req.Key, req.RangeEnd}, func(key string, h history) bool {
		r, ok := h.at(rev)
		if !ok || keep != nil && !keep(r) {
			return true
		}
		if len(hits) == sampledKeysMin { // growing step by step would take five times the memory
			var remaining int64
			if keep != nil { // Collects would visit the earlier keys again
				remaining = s.countMatches(span{[]byte(key), req.RangeEnd}, rev, keep)
			} else {
				remaining = max(0, s.Collects(req)-sampledKeysMin) // a count that is stopped is too low
			}
			hits = append(make([]hit, 0, sampledKeysMin+remaining), hits...)
		}
		hits = append(hits, newHit(key, &h, r))
		return int64(len(hits)) < limit
	})
	return hits
}

// collectLimit returns how many keys to collect in key order: one more than the limit, to detect
// further keys, or all if a later step reorders or drops some. Order NONE counts as key order for
// any target, because etcd then truncates in key order before it sorts.
func collectLimit(req *pb.RangeRequest) int64 {
	if req.Limit <= 0 || req.Limit == math.MaxInt64 || HasRevisionFilters(req) ||
		!IsKeyOrder(req.SortTarget, req.SortOrder) {
		return math.MaxInt64
	}
	return req.Limit + 1
}

// IsKeyOrder reports whether etcd treats a sort option as ascending key order, which lets it stop
// reading at the limit.
func IsKeyOrder(target pb.RangeRequest_SortTarget, order pb.RangeRequest_SortOrder) bool {
	return order == pb.RangeRequest_NONE ||
		(target == pb.RangeRequest_KEY && order == pb.RangeRequest_ASCEND)
}

// IsPlain reports whether req returns stored key-values in key order, without filters.
func IsPlain(req *pb.RangeRequest) bool {
	return req.SortTarget == pb.RangeRequest_KEY && req.SortOrder != pb.RangeRequest_DESCEND &&
		!HasRevisionFilters(req) && !req.KeysOnly && !req.CountOnly
}

// HasRevisionFilters reports whether req sets a minimum or maximum mod or create revision.
func HasRevisionFilters(req *pb.RangeRequest) bool {
	return req.MinModRevision != 0 || req.MaxModRevision != 0 ||
		req.MinCreateRevision != 0 || req.MaxCreateRevision != 0
}

func revisionFilter(req *pb.RangeRequest) func(record) bool {
	if !HasRevisionFilters(req) {
		return nil
	}
	within := func(rev, low, high int64) bool {
		return (low == 0 || rev >= low) && (high == 0 || rev <= high)
	}
	return func(r record) bool {
		return within(r.rev.Main, req.MinModRevision, req.MaxModRevision) &&
			within(r.create, req.MinCreateRevision, req.MaxCreateRevision)
	}
}

// loadHits loads the key-values that are not loaded yet.
func loadHits(hits []hit, vals Values) error {
	for i := range hits {
		if hits[i].kv != nil {
			continue
		}
		kv, err := load(vals, hits[i].rev)
		if err != nil {
			return err
		}
		hits[i].kv = kv
	}
	return nil
}

// loadLeases reads the leases that the index lacks. It does not retain the values.
func loadLeases(hits []hit, vals Values) error {
	for i := range hits {
		if !hits[i].superseded {
			continue
		}
		kv, err := load(vals, hits[i].rev)
		if err != nil {
			return err
		}
		hits[i].lease = kv.Lease
	}
	return nil
}

// keysOnly builds key-values without values from the hits, in three allocations regardless of
// their number.
func keysOnly(hits []hit) []*mvccpb.KeyValue {
	size := 0
	for i := range hits {
		size += len(hits[i].key)
	}
	kvs, out, buf := make([]mvccpb.KeyValue, len(hits)), make([]*mvccpb.KeyValue, len(hits)), make([]byte, 0, size)
	for i := range hits {
		h, start := &hits[i], len(buf)
		buf = append(buf, h.key...)
		kv := &kvs[i]
		kv.Key = buf[start:len(buf):len(buf)]
		kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = h.create, h.rev.Main, h.version, h.lease
		out[i] = kv
	}
	return out
}

// checkReadRevision is etcd's check of a range inside a transaction, before anything is executed. Unlike
// readRevision, it does not treat a negative revision as the latest, but compares it with the compact
// revision.
func (s *snapshot) checkReadRevision(rev int64) error {
	switch {
	case rev == 0:
		return nil
	case rev > s.rev:
		return rpctypes.ErrGRPCFutureRev
	case rev < s.compact:
		return rpctypes.ErrGRPCCompacted
	}
	return nil
}
