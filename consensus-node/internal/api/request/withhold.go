package request

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// pagesInFlight is the most pages of a RangeStream that are in memory while its client does not read: two in the node,
// eight between the node and the proxy, and two in the proxy.
const pagesInFlight = 12

// returning returns the work.returns of a write that responds with the previous key-values of a range.
func returning(key, end []byte) *pb.TxnRequest {
	op := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, RangeEnd: end}}
	return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: op}}}
}

// withholdWrite answers a write without proposing it if its response is likely to exceed the caller's limit, and reports
// whether it did. The caller repeats the write once it has the memory. Writes that are applied meanwhile can make the
// estimate wrong.
func (a *arrival) withholdWrite(call *consensusv1.Call, w work) bool {
	if w.returns == nil || call.GetResponseBytesMax() == 0 {
		return false
	}
	view, err := a.dispatcher.backend.Node.Current()
	if err != nil {
		return false // the proposal fails too
	}
	bytes := view.KV.EstimateTxn(w.returns, view.Values)
	view.Release()
	if bytes <= call.GetResponseBytesMax() {
		return false
	}
	a.answer(call, &consensusv1.Answer{Id: call.GetId(), WithheldBytes: bytes})
	return true
}

// streamBytes estimates the most memory that the response to a RangeStream takes at a time.
func (d *Dispatcher) streamBytes(request *pb.RangeRequest) (int64, error) {
	view, err := d.backend.Node.Current()
	if err != nil {
		return 0, err
	}
	defer view.Release()
	if request.GetSortTarget() == pb.RangeRequest_KEY {
		return min(view.KV.EstimateRange(request, view.Values), pagesInFlight*2*int64(d.backend.Limits.RequestBytesMax)), nil
	}
	if request.GetSortTarget() == pb.RangeRequest_VALUE { // it loads every value
		request = proto.CloneOf(request)
		request.Limit, request.KeysOnly = 0, false
	}
	return view.KV.EstimateRange(request, view.Values), nil
}
