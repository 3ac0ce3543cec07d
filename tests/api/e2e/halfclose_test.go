package e2e

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

func halfCloseCases() []testCase {
	return []testCase{
		{name: "unary call without a half-close", run: unaryWithoutHalfClose},
		{name: "unary call with no request or two", run: unaryWithOtherCounts},
	}
}

func unaryWithoutHalfClose(t *testing.T, s *system) {
	call := func(conn *grpc.ClientConn, method string, request proto.Message) {
		stream, err := conn.NewStream(bounded(t), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(request))
		require.NoError(t, stream.RecvMsg(&emptypb.Empty{}), method)
		require.ErrorIs(t, stream.RecvMsg(&emptypb.Empty{}), io.EOF, method)
	}
	k, conn := []byte(key(t, "k")), s.Conn(t, s.Endpoints()[0])
	call(conn, "/v3lockpb.Lock/Unlock", &v3lockpb.UnlockRequest{Key: k})
	call(conn, "/etcdserverpb.KV/Put", &pb.PutRequest{Key: k, Value: []byte("v")})
	call(conn, "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: k})
	call(conn, "/grpc.health.v1.Health/Check", &healthpb.HealthCheckRequest{})
	require.Equal(t, []string{"v"}, values(get(t, s, string(k)).Kvs))
	if s.Name == "split" {
		call(s.Conn(t, s.AdminURL("n1")), "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: k})
	}
}

func unaryWithOtherCounts(t *testing.T, s *system) {
	k, conn := []byte(key(t, "k")), s.Conn(t, s.Endpoints()[0])
	call := func(method string, requests ...proto.Message) error {
		stream, err := conn.NewStream(bounded(t), &grpc.StreamDesc{ClientStreams: true}, "/etcdserverpb.KV/"+method)
		require.NoError(t, err)
		for _, request := range requests {
			_ = stream.SendMsg(request) // RecvMsg returns the cause
		}
		require.NoError(t, stream.CloseSend())
		return stream.RecvMsg(&emptypb.Empty{})
	}
	for _, method := range []string{"Put", "Range"} {
		require.EqualError(t, call(method), "rpc error: code = Unknown desc = EOF", method)
	}
	require.NoError(t, call("Put", &pb.PutRequest{Key: k, Value: []byte("1")}, &pb.PutRequest{Key: k, Value: []byte("2")}))
	require.Equal(t, []string{"1"}, values(get(t, s, string(k)).Kvs))
}
