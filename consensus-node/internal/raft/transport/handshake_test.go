package transport

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// overloadDelay is how late an overloaded member is for one step of a connection.
const overloadDelay = 2500 * time.Millisecond

type slowCredentials struct {
	credentials.TransportCredentials
}

func (c slowCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	time.Sleep(overloadDelay)
	return c.TransportCredentials.ServerHandshake(conn)
}

// Members that need seconds for a step of every connection attempt must still connect, or an overloaded cluster never recovers.
func TestOverloadedMemberIsReached(t *testing.T) {
	t.Parallel()
	for step, option := range map[string]grpc.ServerOption{
		"connection": grpc.Creds(slowCredentials{insecure.NewCredentials()}),
		"identity": grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			time.Sleep(overloadDelay)
			return next(ctx, request)
		}),
		"streams": grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			time.Sleep(overloadDelay / 2) // there are two
			return next(server, stream)
		}),
	} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
			require.NoError(t, err)
			p := &pair{to: &fakeNode{}, out: newTransport(Config{ID: 1, ClusterID: cluster, Reporter: &fakeNode{}})}
			server := grpc.NewServer(grpc.WaitForHandlers(true), option)
			peerv1.RegisterPeerServer(server, newServer(Config{ID: 2, ClusterID: cluster, Dir: t.TempDir()}, p.to))
			var serving sync.WaitGroup
			serving.Go(func() { _ = server.Serve(listener) })
			defer serving.Wait()
			defer server.Stop()
			defer p.out.Close()
			require.NoError(t, p.out.AddPeer(2, []string{"http://" + listener.Addr().String()}))
			p.connect(t)
		})
	}
}
