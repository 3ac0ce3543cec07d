package spans

import (
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/api"
)

func FuzzAttributesAreValidText(f *testing.F) {
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("\xff"), Lease: 1}}}
	txn, err := proto.Marshal(&pb.TxnRequest{Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{{}}})
	require.NoError(f, err)
	for size := range len(txn) + 1 {
		f.Add(txn[:size])
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		for m := range api.Methods() {
			for _, a := range append(Keys{"full"}.Request(m.ID, message, message), Response(m.ID, message, 0, 0)...) {
				require.True(t, utf8.ValidString(a.Value.AsString()), a.Key)
			}
		}
	})
}
