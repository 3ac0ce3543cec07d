package app

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// A serializable read at a revision that the caller has from another member finds it, though followers hear of commits a little later. What no
// member has is in the future, and so is all that is new while there is no leader.
func TestSerializableReadsAtARevisionOfAnotherMember(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		members := newCluster(t, "--heartbeat-interval=100", "--election-timeout=1000")
		future := status.Convert(rpctypes.ErrGRPCFutureRev).Message()
		at := func(revision int64) *pb.RangeRequest {
			return &pb.RangeRequest{Key: []byte("k"), Revision: revision, Serializable: true}
		}
		var last int64
		for range 50 {
			last = put(t, members, "k")
			for _, m := range members {
				c := newCaller(t, m.calls)
				require.Len(t, read[pb.RangeResponse](t, c.one(consensusv1.Method_METHOD_RANGE, at(last))).GetKvs(), 1)
				txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: at(last)}}}}
				require.Len(t, read[pb.TxnResponse](t, c.one(consensusv1.Method_METHOD_TXN, txn)).GetResponses(), 1)
			}
		}
		alone := newCaller(t, members[0].calls)
		require.Equal(t, future, alone.one(consensusv1.Method_METHOD_RANGE, at(last+1000)).GetMessage())
		for _, m := range members[1:] {
			require.NoError(t, m.stop())
		}
		require.Eventually(t, func() bool { return members[0].node.raft.Status().Leader == 0 }, 20*time.Second, 5*time.Millisecond)
		answer := newCaller(t, members[0].calls).one(consensusv1.Method_METHOD_RANGE, at(last+1000))
		require.Equal(t, codes.OutOfRange, codes.Code(answer.GetCode()))
	})
}
