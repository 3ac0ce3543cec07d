package transport

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

const upgradeAdvice = "stop all processes and upgrade them together, or upgrade them all to 0.9 first"

// released is member 2 in a release up to 0.9, whose handshake names no release.
type released struct {
	peerv1.UnimplementedPeerServer
	statusv1.UnimplementedNodeServer
	version string
}

func (released) Identify(context.Context, *peerv1.IdentifyRequest) (*peerv1.IdentifyResponse, error) {
	return &peerv1.IdentifyResponse{Version: Version, ClusterId: cluster, MemberId: 2}, nil
}

func (released) Messages(stream peerv1.Peer_MessagesServer) error {
	err := accept(stream)
	<-stream.Context().Done()
	return err
}

func (r released) Describe(context.Context, *statusv1.DescribeRequest) (*statusv1.DescribeResponse, error) {
	return &statusv1.DescribeResponse{Version: r.version}, nil
}

// serveReleased returns the URL of such a member. Without a version it lacks Describe, as 0.1 does.
func serveReleased(t *testing.T, version string) string {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	peerv1.RegisterPeerServer(server, released{})
	if version != "" {
		statusv1.RegisterNodeServer(server, released{version: version})
	}
	done := make(chan struct{})
	go func() { defer close(done); _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Stop(); <-done })
	return "http://" + listener.Addr().String()
}

// openAsReleased opens the stream of member 2, and returns the result of its hello.
func openAsReleased(t *testing.T, url string) (peerv1.Peer_MessagesClient, error) {
	t.Helper()
	stream, err := client(t, url).Messages(t.Context())
	require.NoError(t, err)
	hello := &peerv1.Hello{Version: Version, ClusterId: cluster, From: 2, To: 1}
	require.NoError(t, stream.Send(&peerv1.MessageBatch{Hello: hello}))
	_, err = stream.Recv()
	return stream, err
}

func TestAMemberThatIsTooOldIsRefusedInBothDirections(t *testing.T) {
	for _, version := range []string{"", "0.8.0-dev"} {
		t.Run(version, func(t *testing.T) {
			out, from, log := sending(t, "http://127.0.0.1:1")
			cfg := Config{ID: 1, ClusterID: cluster, CheckRelease: out.CheckRelease}
			url, _ := serve(t, cfg, &fakeNode{}, "127.0.0.1:0")
			early, err := openAsReleased(t, url)
			require.NoError(t, err, "the release is not known yet")

			out.RemovePeer(2)
			require.NoError(t, out.AddPeer(2, []string{serveReleased(t, version)}))
			eventually(t, "the refusal is logged", func() bool { return strings.Contains(log.String(), upgradeAdvice) })
			out.Send([]*raftpb.Message{message(raftpb.MsgHeartbeat, 0, 0)})
			require.Equal(t, 1, from.unreachable(2))

			require.NoError(t, early.Send(&peerv1.MessageBatch{}))
			_, err = early.Recv()
			require.ErrorContains(t, err, upgradeAdvice)
			_, err = openAsReleased(t, url)
			require.Equal(t, codes.FailedPrecondition, status.Code(err))
			require.ErrorContains(t, err, upgradeAdvice)

			require.NoError(t, out.AddPeer(2, []string{serveReleased(t, "0.9.0-dev")}))
			eventually(t, "it is connected after its upgrade", func() bool { return out.ConnectedURL(2) != "" })
			_, err = openAsReleased(t, url)
			require.NoError(t, err)
		})
	}
}
