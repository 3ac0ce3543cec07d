package grpcclient_test

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// FullDuplexCall answers the first message.
func (*counter) FullDuplexCall(stream pb.TestService_FullDuplexCallServer) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	return stream.Send(&pb.StreamingOutputCallResponse{})
}

// stallingConn blocks one write once stall is set, and fails it when broken is closed.
type stallingConn struct {
	net.Conn
	stall           *atomic.Bool
	stalled, broken chan struct{}
}

func (c stallingConn) Write(data []byte) (int, error) {
	if !c.stall.Swap(false) {
		return c.Conn.Write(data)
	}
	close(c.stalled)
	<-c.broken
	_ = c.Close()
	return 0, net.ErrClosed
}

// A goroutine that sends on a stream ends at the first error, and relies on Recv to report the failure.
func TestAStreamEndsOnceSendHasFailed(t *testing.T) {
	_, address := serve(t)
	stalling := stallingConn{stall: &atomic.Bool{}, stalled: make(chan struct{}), broken: make(chan struct{})}
	machine := &host.Host{Resolver: net.DefaultResolver, Dial: func(ctx context.Context, network, address string) (_ net.Conn, err error) {
		conn := stalling
		conn.Conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return conn, err
	}}
	conn, err := grpcclient.Dial(grpcclient.Config{Host: machine}, address)
	require.NoError(t, err)
	defer conn.Close()
	client := pb.NewTestServiceClient(conn)
	_, err = client.UnaryCall(t.Context(), &pb.SimpleRequest{})
	require.NoError(t, err)

	// The connection breaks before it has written the second stream's header.
	stalling.stall.Store(true)
	_, err = client.FullDuplexCall(t.Context())
	require.NoError(t, err)
	<-stalling.stalled
	stream, err := client.FullDuplexCall(t.Context(), grpc.WaitForReady(true))
	require.NoError(t, err)
	close(stalling.broken)
	conn.WaitForStateChange(t.Context(), connectivity.Ready)
	for err == nil {
		err = stream.Send(&pb.StreamingOutputCallRequest{})
	}
	require.ErrorIs(t, err, io.EOF)

	_, err = stream.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err), "the stream has continued on a new connection: %v", err)
}
