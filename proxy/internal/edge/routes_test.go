package edge

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// A transaction that reads much, and a deletion that returns previous values, are routed like
// ranges so that no put queues behind their responses. Like a range, a read-only transaction has no
// server timeout.
func TestWhatReadsMuchIsTreatedAsARange(t *testing.T) {
	key, end := []byte("a"), []byte("b")
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, RangeEnd: end}}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
	for _, c := range []struct {
		method       string
		request      proto.Message
		large, reads bool
	}{
		{"Range", &pb.RangeRequest{Key: key, RangeEnd: end}, true, true},
		{"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{get}}, true, true},
		{"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{get}, Failure: []*pb.RequestOp{put}}, true, false},
		{"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{put}}, false, false},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: true}, true, false},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: end}, false, false},
	} {
		request, err := proto.Marshal(c.request)
		require.NoError(t, err)
		r, ok := New(Config{}).routes()[c.method]
		require.True(t, ok)
		call := &calls.Call{Request: request}
		r.describe(call, &routing.Table{})
		require.Equal(t, c.large, call.Large, c.request)
		require.Equal(t, c.reads, call.NoServerTimeout, c.request)
		require.Equal(t, c.reads, call.Work.ReadsKeys() && call.Class != routing.Write, c.request)
	}
}
