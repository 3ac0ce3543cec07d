package wire_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

func TestEditedResponsesHaveOrdinaryBytes(t *testing.T) {
	encode := func(message proto.Message) []byte {
		data, err := proto.Marshal(message)
		require.NoError(t, err)
		return data
	}
	list := func(revision, term, count int64) *pb.RangeResponse {
		return &pb.RangeResponse{
			Header: &pb.ResponseHeader{ClusterId: 1, Revision: revision, RaftTerm: uint64(term)},
			Kvs:    []*mvccpb.KeyValue{{Key: make([]byte, 110)}}, More: true, Count: count,
		}
	}
	page := func(revision, count int64) []byte {
		return encode(&pb.RangeStreamResponse{RangeResponse: list(revision, 1, count)})
	}
	lease := func(ttl int64) []byte { return encode(&pb.LeaseTimeToLiveResponse{ID: 1, TTL: ttl, GrantedTTL: 5}) }
	values := []int64{0, 1, 127, 128, 1 << 40}
	for _, from := range values {
		for _, to := range values {
			require.Equal(t, encode(list(5, to, 1)), wire.WithTerm(encode(list(5, from+1, 1)), uint64(to)))
			require.Equal(t, page(to, from+to), wire.ContinuedPage(page(from, from), to, to))
			require.Equal(t, lease(to), wire.SetVarint(lease(from), 3, uint64(to)))
		}
	}
}
