package console

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// racedStore serves transactions after another client has changed some keys. It refuses any that has the key "large".
type racedStore struct {
	grpc.ClientConnInterface
	modRevisions map[string]int64
	written      []string
}

func (s *racedStore) Invoke(_ context.Context, _ string, request, response any, _ ...grpc.CallOption) error {
	txn := request.(*pb.TxnRequest)
	if slices.ContainsFunc(txn.GetSuccess(), func(op *pb.RequestOp) bool { return string(op.GetRequestPut().GetKey()) == "large" }) {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	if slices.ContainsFunc(txn.GetCompare(), func(c *pb.Compare) bool { return c.GetModRevision() != s.modRevisions[string(c.GetKey())] }) {
		return nil
	}
	for _, op := range txn.GetSuccess() {
		s.written = append(s.written, string(op.GetRequestPut().GetKey()))
	}
	response.(*pb.TxnResponse).Succeeded = true
	return nil
}

func TestUndoSkipsKeysThatChangeWhileItRuns(t *testing.T) {
	store := &racedStore{modRevisions: map[string]int64{"raced": 9}}
	u := &undoer{console: console{Config{Conn: store}}, revision: 5}
	for _, key := range []string{"a", "raced", "b", "large", "c"} {
		require.NoError(t, u.addKey(t.Context(), []byte(key), &mvccpb.KeyValue{Value: []byte("old")}, nil, false))
	}
	require.NoError(t, u.flush(t.Context()))
	require.Equal(t, []string{"a", "b", "c"}, store.written)
	require.Equal(t, undoReport{Restored: 3, Skipped: 2}, u.report)
	require.Equal(t, []skippedKey{{showKey([]byte("raced")), changedLater}, {showKey([]byte("large")), valueTooLarge}}, u.skippedKeys)
}
