package undolog

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

func TestLabelsGroupRevisions(t *testing.T) {
	label := func(id uint64, earlier int64) []byte {
		data, err := (&historyv1.TxnLabel{Undo: &historyv1.UndoLabel{Id: id, EarlierParts: earlier}}).MarshalVT()
		require.NoError(t, err)
		return data
	}
	inKey, err := proto.Marshal(&pb.TxnRequest{Compare: []*pb.Compare{{Key: label(1, 0)}}})
	require.NoError(t, err)
	var l Log
	for i, txn := range [][]byte{
		label(1, 0), label(2, 0), slices.Concat(inKey, label(1, 1)), label(2, 2),
		nil, inKey, label(0, 0), label(1, 0)[:6], // none of these has a valid label
	} {
		l.Add(int64(i+2), txn, &dbformat.Batch{})
	}
	undos := l.Undos(0)
	require.Len(t, undos, 4)
	require.Equal(t, []int64{2, 4}, undos[4].GetRevisions())
	require.False(t, undos[4].GetIncomplete())
	require.True(t, undos[3].GetIncomplete(), "a part is missing")

	require.True(t, l.Undos(2)[4].GetIncomplete(), "its first part is compacted")
	l.Trim(4, &dbformat.Batch{})
	require.Len(t, l.Undos(0), 1)
}
