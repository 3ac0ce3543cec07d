package connect_test

import (
	"context"
	"log/slog"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
)

// The kernel of a paused process still accepts connections.
func TestPausedEndpointFailsWithTimeLeftForAnother(t *testing.T) {
	t.Parallel()
	paused, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer paused.Close()
	flags := connect.Flags{Endpoints: []string{paused.Addr().String()}}
	client, err := flags.Connect(t.Context(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), connect.CallTimeout*3/4)
	defer cancel()
	_, err = pb.NewClusterClient(client).MemberList(ctx, &pb.MemberListRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err), err)
}

// slowListener accepts connections whose first two writes each take a long round trip.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &slowConn{Conn: conn}, err
}

type slowConn struct {
	net.Conn
	writes int
}

func (c *slowConn) Write(data []byte) (int, error) {
	if c.writes++; c.writes <= 2 {
		time.Sleep(1100 * time.Millisecond)
	}
	return c.Conn.Write(data)
}

// The TLS and HTTP/2 handshakes together take longer than a silent endpoint is given.
func TestFarEndpoint(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(grpc.NewServer())
	server.Listener, server.EnableHTTP2 = slowListener{server.Listener}, true
	server.StartTLS()
	defer server.Close()
	flags := connect.Flags{Endpoints: []string{server.URL}}
	flags.TLS.SkipServerVerification = true
	client, err := flags.Connect(t.Context(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer client.Close()

	_, err = pb.NewClusterClient(client).MemberList(t.Context(), &pb.MemberListRequest{})
	require.Equal(t, codes.Unimplemented, status.Code(err), err)
}

func TestAMistypedEndpointIsNamedAsSuch(t *testing.T) {
	t.Parallel()
	for _, endpoint := range []string{"http:/127.0.0.1:1", "http//127.0.0.1:1"} {
		flags := connect.Flags{Endpoints: []string{endpoint}}
		client, err := flags.Connect(t.Context(), slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		require.ErrorContains(t, client.Check(t.Context(), 0), "the endpoint is mistyped")
		require.NoError(t, client.Close())
	}
}
