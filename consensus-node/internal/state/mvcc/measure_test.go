package mvcc

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMeasureTxn(t *testing.T) {
	const keys, valueBytes = 200, 10_000
	s, b := New(), newBucket()
	store(t, s, b, valueBytes, below(keys, 1)...)
	first, end := numbered(0), numbered(keys)
	get := func(r *pb.RangeRequest) []*pb.RequestOp {
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}
	}
	put := func(key []byte, previous bool) []*pb.RequestOp {
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, PrevKv: previous}}}}
	}
	remove := func(previous bool) []*pb.RequestOp {
		request := &pb.DeleteRangeRequest{Key: first, RangeEnd: end, PrevKv: previous}
		return []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}}}
	}
	exists := func(key, end []byte) []*pb.Compare {
		return []*pb.Compare{{Key: key, RangeEnd: end, Result: pb.Compare_GREATER, Target: pb.Compare_VERSION}}
	}
	nested := []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: remove(true)}}}}
	for name, tc := range map[string]struct {
		txn    *pb.TxnRequest
		values int
	}{
		"put":                    {&pb.TxnRequest{Success: put(first, false)}, 0},
		"put with prev_kv":       {&pb.TxnRequest{Success: put(first, true)}, 1},
		"put of a new key":       {&pb.TxnRequest{Success: put(end, true)}, 0},
		"delete":                 {&pb.TxnRequest{Success: remove(false)}, 0},
		"delete with prev_kv":    {&pb.TxnRequest{Success: remove(true)}, keys},
		"nested":                 {&pb.TxnRequest{Success: nested}, keys},
		"limit":                  {&pb.TxnRequest{Success: get(&pb.RangeRequest{Key: first, RangeEnd: end, Limit: 3})}, 3},
		"sorted with a limit":    {&pb.TxnRequest{Success: get(&pb.RangeRequest{Key: first, RangeEnd: end, Limit: 3, SortOrder: pb.RangeRequest_DESCEND})}, 3},
		"count":                  {&pb.TxnRequest{Success: get(&pb.RangeRequest{Key: first, RangeEnd: end, CountOnly: true})}, 0},
		"inverted range":         {&pb.TxnRequest{Success: get(&pb.RangeRequest{Key: end, RangeEnd: first})}, 0},
		"future revision":        {&pb.TxnRequest{Success: get(&pb.RangeRequest{Key: first, Revision: 1000})}, 0},
		"comparison that holds":  {&pb.TxnRequest{Compare: exists(first, nil), Failure: remove(true)}, 0},
		"comparison that fails":  {&pb.TxnRequest{Compare: exists(end, nil), Failure: remove(true)}, keys},
		"comparison of a prefix": {&pb.TxnRequest{Compare: exists(first, end), Failure: remove(true)}, keys},
	} {
		want := float64(tc.values * valueBytes)
		require.InDelta(t, want, s.View().MeasureTxn(tc.txn, b).Bytes, want/100, name)
		require.True(t, tc.values == 0 || LoadsKeys(tc.txn), name)
	}
	require.False(t, LoadsKeys(&pb.TxnRequest{Success: put(first, false)}))
	require.Equal(t, Size{Deleted: keys, DeletedKeyBytes: keys * int64(len(first))},
		s.View().MeasureTxn(&pb.TxnRequest{Success: remove(false)}, b))
}
