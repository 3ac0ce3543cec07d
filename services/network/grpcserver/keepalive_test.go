package grpcserver_test

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// line is a listener with one connection. While somebody has its token nothing passes in either direction, neither bytes nor the end.
type line struct {
	token    chan struct{}
	accepted chan net.Conn
	closed   chan struct{}
}

func newLine() (l *line, client net.Conn) {
	client, near := net.Pipe()
	far, server := net.Pipe()
	l = &line{token: make(chan struct{}, 1), accepted: make(chan net.Conn, 1), closed: make(chan struct{})}
	l.token <- struct{}{}
	l.accepted <- server
	go l.carry(near, far)
	go l.carry(far, near)
	return l, client
}

func (l *line) carry(from, to net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		<-l.token
		l.token <- struct{}{}
		if err == nil {
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			_, _ = from.Close(), to.Close()
			return
		}
	}
}

func (l *line) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *line) Addr() net.Addr { return &net.TCPAddr{} }

func (l *line) Close() error {
	close(l.closed)
	return nil
}

// endless is a service whose stream ends when the other side has gone.
type endless struct {
	pb.UnimplementedTestServiceServer
	ended chan struct{}
}

func (e endless) FullDuplexCall(stream pb.TestService_FullDuplexCallServer) error {
	<-stream.Context().Done()
	close(e.ended)
	return stream.Context().Err()
}

// What a service keeps for another one that vanished, without the end of a connection, is soon given back; one that only stands still for a
// while is waited for.
func TestAServiceThatVanishedIsNoticed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		l, client := newLine()
		server := grpcserver.New(grpcserver.Config{Logger: slog.New(slog.DiscardHandler), Internal: true}, l)
		service := endless{ended: make(chan struct{})}
		pb.RegisterTestServiceServer(server, service)
		served := make(chan error, 1)
		go func() { served <- server.Serve() }()
		conn, err := grpc.NewClient("passthrough:///line", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithIdleTimeout(0),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return client, nil }))
		require.NoError(t, err)
		_, err = pb.NewTestServiceClient(conn).FullDuplexCall(t.Context())
		require.NoError(t, err)
		open := func(message string) {
			t.Helper()
			synctest.Wait()
			select {
			case <-service.ended:
				require.Fail(t, message)
			default:
			}
		}
		time.Sleep(time.Hour)
		open("it was there all the time")
		<-l.token
		time.Sleep(19 * time.Second)
		l.token <- struct{}{}
		time.Sleep(time.Minute)
		open("it only stood still")

		<-l.token
		gone := time.Now()
		<-service.ended
		require.LessOrEqual(t, time.Since(gone), 31*time.Second)
		l.token <- struct{}{}
		require.NoError(t, conn.Close())
		server.Stop(t.Context())
		require.NoError(t, <-served)
	})
}
