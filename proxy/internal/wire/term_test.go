package wire_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

func TestTerm(t *testing.T) {
	response := &pb.RangeResponse{Header: &pb.ResponseHeader{ClusterId: 1 << 63, Revision: 5, RaftTerm: 300}, Count: 4}
	encoded, err := proto.Marshal(response)
	require.NoError(t, err)
	require.EqualValues(t, 300, wire.ResponseTerm(encoded))
	for n := range proto.Size(response.GetHeader()) {
		require.Zero(t, wire.ResponseTerm(encoded[:n]), "cut to %d bytes", n)
	}
	raised := &pb.RangeResponse{}
	require.NoError(t, proto.Unmarshal(wire.WithTerm(encoded, 301), raised))
	response.Header.RaftTerm = 301
	require.True(t, proto.Equal(response, raised), raised)
}
