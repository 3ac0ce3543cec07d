package workload

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// cancelingServer creates each watch and then cancels it: as compacted if it starts before revision 5, and
// otherwise with a reason.
type cancelingServer struct{ pb.UnimplementedWatchServer }

func (cancelingServer) Watch(stream pb.Watch_WatchServer) error {
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	canceled := &pb.WatchResponse{Canceled: true, CancelReason: "a fault"}
	if request.GetCreateRequest().GetStartRevision() < 5 {
		canceled = &pb.WatchResponse{Canceled: true, CompactRevision: 5}
	}
	return errors.Join(stream.Send(&pb.WatchResponse{Created: true}), stream.Send(canceled))
}

// A watch that resumes after its member was down may have been overtaken by a compaction, whatever fault comes next.
func TestBareWatchDoesNotReportACompactionAsAnEnd(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterWatchServer(server, cancelingServer{})
	go server.Serve(listener)
	defer server.Stop()
	client, err := clientv3.NewFromURL(listener.Addr().String())
	require.NoError(t, err)
	defer client.Close()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := New(1)
	w.Bare(ctx, Client{Client: client}, false, func(end error) { err = end; cancel() })
	require.EqualError(t, err, "a fault")
	require.Len(t, w.Watches(), 2, "the history has the compacted watch too")
}
