package mvcc

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// Size is an upper limit on what a request reads. Unlike an estimate, it visits every key, so a few large
// values among many small ones cannot escape it.
type Size struct {
	// Keys and Bytes are the number and the encoded size of the key-values in the response.
	Keys, Bytes int64
	// Largest is the size of the largest key-value.
	Largest int64
	// Collected is the number of keys that are held to find them, and SortedBytes the memory of the values that
	// are loaded to sort them.
	Collected, SortedBytes int64
	// Deleted is the number of keys in the ranges that it deletes, and DeletedKeyBytes their total length.
	Deleted, DeletedKeyBytes int64
	// Undecided is set if the Size covers both branches of a transaction.
	Undecided bool
}

// DeletionBytes returns about how much memory each member needs to delete keys of the given total length,
// until they are committed. A key is twice in its event, and also in messages and in partly filled pages.
func DeletionBytes(keys, keyBytes int64) int64 {
	// Both lines are fitted to the measured peak of a member with a watch. They cross at keys of 51 bytes.
	shortKeys := 512*keys + 5*keyBytes/2
	longKeys := 384*keys + 5*keyBytes
	return max(shortKeys, longKeys)
}

// DecodedKeyBytes is the memory of a decoded key-value beside its encoding.
const DecodedKeyBytes = 192

func (s Size) combine(o Size, f func(a, b int64) int64) Size {
	return Size{
		Keys: f(s.Keys, o.Keys), Bytes: f(s.Bytes, o.Bytes), Largest: max(s.Largest, o.Largest),
		Collected: f(s.Collected, o.Collected), SortedBytes: f(s.SortedBytes, o.SortedBytes),
		Deleted: f(s.Deleted, o.Deleted), DeletedKeyBytes: f(s.DeletedKeyBytes, o.DeletedKeyBytes),
		Undecided: s.Undecided || o.Undecided,
	}
}

// MeasureRange returns the Size of a range. It loads no value, and leaves errors to the read itself.
func (v *View) MeasureRange(req *pb.RangeRequest, vals Rows) (size Size) {
	rev, err := v.readRevision(req.GetRevision())
	if err != nil || req.GetCountOnly() {
		return Size{}
	}
	limit, keep := collectLimit(req), revisionFilter(req)
	byValue := req.GetSortTarget() == pb.RangeRequest_VALUE
	v.scan(span{req.GetKey(), req.GetRangeEnd()}, func(key string, h history) bool {
		r, ok := h.at(rev)
		if !ok || keep != nil && !keep(r) {
			return true
		}
		var bytes int64
		if byValue || !req.GetKeysOnly() {
			row, _ := vals.Row(r.rev)
			bytes = int64(fieldSize(compressed.Size(row)))
		}
		if byValue {
			size.SortedBytes += bytes + DecodedKeyBytes
		}
		if req.GetKeysOnly() {
			found := newHit(key, &h, r)
			if found.superseded {
				found.lease = -1 // has the longest encoding
			}
			bytes = int64(fieldSize(found.keyOnlySize()))
		}
		size.Collected++
		size.Bytes += bytes
		size.Largest = max(size.Largest, bytes)
		return size.Collected < limit
	})
	size.Keys = size.Collected
	if req.GetLimit() > 0 {
		size.Keys = min(size.Keys, req.GetLimit())
	}
	size.Bytes = min(size.Bytes, size.Keys*size.Largest)
	return size
}

// MeasureTxn returns the Size of a transaction if it were applied now. It does not evaluate comparisons of
// ranges, but then assumes the branch that reads more.
func (v *View) MeasureTxn(req *pb.TxnRequest, vals Rows) Size {
	return (&txnMeasure{view: v, vals: vals}).txn(req)
}

// MeasureTakenBranch is like MeasureTxn, but evaluates all comparisons, which may visit many keys.
func (v *View) MeasureTakenBranch(req *pb.TxnRequest, vals Rows) Size {
	return (&txnMeasure{view: v, vals: vals, evaluatesRanges: true}).txn(req)
}

// TakenBranch returns the operations that a transaction would run now. It leaves errors to the transaction itself.
func (v *View) TakenBranch(req *pb.TxnRequest, vals Rows) []*pb.RequestOp {
	if holds, _, _ := v.compareAll(req.GetCompare(), vals); holds {
		return req.GetSuccess()
	}
	return req.GetFailure()
}

type txnMeasure struct {
	view            *View
	vals            Rows
	evaluatesRanges bool
	// puts are the transaction's own writes so far, which its later ranges return too.
	puts []*pb.PutRequest
}

func (m *txnMeasure) txn(req *pb.TxnRequest) Size {
	ofRange := func(c *pb.Compare) bool { return len(c.GetRangeEnd()) > 0 }
	if !m.evaluatesRanges && slices.ContainsFunc(req.GetCompare(), ofRange) {
		larger := func(a, b int64) int64 { return max(a, b) }
		size := m.branch(req.GetSuccess()).combine(m.branch(req.GetFailure()), larger)
		size.Undecided = true
		return size
	}
	return m.branch(m.view.TakenBranch(req, m.vals))
}

func (m *txnMeasure) branch(ops []*pb.RequestOp) (size Size) {
	for _, op := range ops {
		size = size.combine(m.op(op), func(a, b int64) int64 { return a + b })
		if put := op.GetRequestPut(); put != nil {
			m.puts = append(m.puts, put)
		}
	}
	return size
}

func (m *txnMeasure) op(op *pb.RequestOp) Size {
	if nested := op.GetRequestTxn(); nested != nil {
		return m.txn(nested)
	}
	req := loadedBy(op)
	if req == nil {
		return Size{}
	}
	size := m.view.MeasureRange(req, m.vals)
	keys := span{req.GetKey(), req.GetRangeEnd()}
	if op.GetRequestDeleteRange() != nil {
		m.view.scan(keys, func(key string, h history) bool {
			if _, ok := h.at(m.view.rev); ok {
				size.Deleted++
				size.DeletedKeyBytes += int64(len(key))
			}
			return true
		})
	}
	for _, put := range m.puts {
		if !req.GetCountOnly() && req.GetRevision() <= 0 && keys.covers(put.GetKey()) {
			size.Keys++
			size.Bytes += int64(len(put.GetKey()))
			if !req.GetKeysOnly() {
				size.Bytes += int64(len(put.GetValue()))
			}
		}
	}
	return size
}

func (s span) covers(key []byte) bool {
	if s.single() {
		return bytes.Equal(key, s.key)
	}
	return bytes.Compare(key, s.key) >= 0 && (s.open() || bytes.Compare(key, s.end) < 0)
}

// loadedBy returns the range whose key-values an operation loads, or nil. It is count_only for a
// deletion that loads only the keys. It ignores a nested transaction.
func loadedBy(op *pb.RequestOp) *pb.RangeRequest {
	switch put, del := op.GetRequestPut(), op.GetRequestDeleteRange(); {
	case put.GetPrevKv(), put.GetIgnoreValue():
		return &pb.RangeRequest{Key: put.GetKey()}
	case del.GetPrevKv(), len(del.GetRangeEnd()) > 0:
		return &pb.RangeRequest{Key: del.GetKey(), RangeEnd: del.GetRangeEnd(), CountOnly: !del.GetPrevKv()}
	}
	return op.GetRequestRange()
}

// AnyLoaded reports whether fn returns true for one of the ranges whose key-values a transaction may load.
func AnyLoaded(req *pb.TxnRequest, fn func(*pb.RangeRequest) bool) bool {
	matches := func(op *pb.RequestOp) bool {
		if loaded := loadedBy(op); loaded != nil {
			return fn(loaded)
		}
		return op.GetRequestTxn() != nil && AnyLoaded(op.GetRequestTxn(), fn)
	}
	return slices.ContainsFunc(req.GetSuccess(), matches) || slices.ContainsFunc(req.GetFailure(), matches)
}

// LoadsKeys reports whether a transaction may load key-values for its operations.
func LoadsKeys(req *pb.TxnRequest) bool {
	return AnyLoaded(req, func(*pb.RangeRequest) bool { return true })
}
