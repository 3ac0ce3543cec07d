package mvcc

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/schema/compressed"
)

// EstimateRange returns the approximate size of the key-values that a range returns. It reads at most
// sampleValues of them, whatever the size of the range. It ignores revision filters, and returns 0 for a
// revision that cannot be read.
func (v *View) EstimateRange(req *pb.RangeRequest, vals Rows) int64 {
	rev, err := v.readRevision(req.GetRevision())
	keys := v.Collects(req)
	if err != nil || keys == 0 {
		return 0
	}
	var bytes int64
	add := func(h *history) bool {
		if r, ok := h.at(rev); ok && req.GetKeysOnly() {
			bytes += keyOnlyBytes
		} else if ok {
			data, _ := vals.Row(r.rev) // the read itself reports an error
			bytes += int64(fieldSize(compressed.Size(data)))
		}
		return true
	}
	if one := (span{req.GetKey(), req.GetRangeEnd()}); one.single() {
		v.histories(one, add)
		return bytes
	}
	first, samples := int64(v.rank(req.GetKey())), min(keys, sampleValues)
	for i := range samples { // spread evenly, because deleted keys are often adjacent
		sampled, _ := v.tree.GetAt(int(first + (2*i+1)*keys/(2*samples)))
		add(sampled.slot.Load())
	}
	if req.GetLimit() > 0 {
		keys = min(keys, req.GetLimit())
	}
	return keys * bytes / samples
}

// EstimateOp returns the approximate size of the key-values that an operation would return if it were applied now.
func (v *View) EstimateOp(op *pb.RequestOp, vals Rows) int64 {
	switch put, del := op.GetRequestPut(), op.GetRequestDeleteRange(); {
	case put.GetPrevKv():
		return v.EstimateRange(&pb.RangeRequest{Key: put.GetKey()}, vals)
	case del.GetPrevKv():
		return v.EstimateRange(&pb.RangeRequest{Key: del.GetKey(), RangeEnd: del.GetRangeEnd()}, vals)
	case op.GetRequestRange() != nil:
		return v.EstimateRange(op.GetRequestRange(), vals)
	case op.GetRequestTxn() != nil:
		return v.EstimateTxn(op.GetRequestTxn(), vals)
	}
	return 0
}

// EstimateTxn is EstimateOp for a transaction. It does not evaluate comparisons of ranges, which can take long, but
// then assumes the branch that returns more.
func (v *View) EstimateTxn(req *pb.TxnRequest, vals Rows) int64 {
	sum := func(ops []*pb.RequestOp) (bytes int64) {
		for _, op := range ops {
			bytes += v.EstimateOp(op, vals)
		}
		return bytes
	}
	if slices.ContainsFunc(req.GetCompare(), func(c *pb.Compare) bool { return len(c.GetRangeEnd()) > 0 }) {
		return max(sum(req.GetSuccess()), sum(req.GetFailure()))
	}
	if holds, _, _ := v.compareAll(req.GetCompare(), vals); holds { // apply reports an error
		return sum(req.GetSuccess())
	}
	return sum(req.GetFailure())
}

// ReturnsKeys reports whether the response to a transaction can contain key-values.
func ReturnsKeys(req *pb.TxnRequest) bool {
	returns := func(op *pb.RequestOp) bool {
		return op.GetRequestRange() != nil || op.GetRequestPut().GetPrevKv() || op.GetRequestDeleteRange().GetPrevKv() ||
			op.GetRequestTxn() != nil && ReturnsKeys(op.GetRequestTxn())
	}
	return slices.ContainsFunc(req.GetSuccess(), returns) || slices.ContainsFunc(req.GetFailure(), returns)
}
