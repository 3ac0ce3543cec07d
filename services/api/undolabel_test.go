package api_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

func encode(t *testing.T, failure *pb.RequestOp) []byte {
	t.Helper()
	compare := []*pb.Compare{{Key: []byte("k")}}
	txn, err := proto.Marshal(&pb.TxnRequest{Compare: compare, Failure: []*pb.RequestOp{failure}})
	require.NoError(t, err)
	return txn
}

func TestALabelSurvivesInKnownFields(t *testing.T) {
	for _, label := range []*historyv1.UndoLabel{
		{Id: 1, Reverts: 7, Progress: &historyv1.UndoProgress{More: true}},
		{
			Id: math.MaxUint64, EarlierParts: 3, ReturnsTo: math.MaxInt64,
			Progress: &historyv1.UndoProgress{Selection: math.MaxUint32, SkippedLeased: true},
		},
	} {
		found := &historyv1.UndoLabel{}
		require.NoError(t, proto.Unmarshal(api.FindUndoLabel(encode(t, api.UndoLabelOp([]byte("k"), label))), found))
		require.True(t, proto.Equal(label, found), found)
	}
}

func TestAnOrdinaryReadIsNoLabel(t *testing.T) {
	for _, revision := range []int64{0, 5, -1, math.MaxInt64} {
		read := &pb.RangeRequest{Key: []byte("k"), MinCreateRevision: 1, MaxCreateRevision: revision}
		txn := encode(t, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read}})
		for length := range len(txn) + 1 {
			require.Nil(t, api.FindUndoLabel(txn[:length]))
		}
		require.Zero(t, testing.AllocsPerRun(10, func() { api.FindUndoLabel(txn) }))
	}
}
