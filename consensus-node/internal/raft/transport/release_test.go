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
)

const upgradeAdvice = "stop all processes and upgrade them together, or upgrade them all to 0.10 first"

// released is member 2, which runs the given release.
type released struct {
	peerv1.UnimplementedPeerServer
	release string
}

func (r released) Identify(context.Context, *peerv1.IdentifyRequest) (*peerv1.IdentifyResponse, error) {
	return &peerv1.IdentifyResponse{Version: Version, ClusterId: cluster, MemberId: 2, Release: r.release}, nil
}

func (released) Messages(stream peerv1.Peer_MessagesServer) error {
	err := accept(stream)
	<-stream.Context().Done()
	return err
}

// serveReleased returns the URL of such a member.
func serveReleased(t *testing.T, release string) string {
	t.Helper()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	peerv1.RegisterPeerServer(server, released{release: release})
	done := make(chan struct{})
	go func() { defer close(done); _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Stop(); <-done })
	return "http://" + listener.Addr().String()
}

// openAsReleased opens the stream of member 2, and returns the result of its hello.
func openAsReleased(t *testing.T, url, release string) error {
	t.Helper()
	stream, err := client(t, url).Messages(t.Context())
	require.NoError(t, err)
	hello := &peerv1.Hello{Version: Version, ClusterId: cluster, From: 2, To: 1, Release: release}
	require.NoError(t, stream.Send(&peerv1.MessageBatch{Hello: hello}))
	_, err = stream.Recv()
	return err
}

func TestAMemberThatIsTooOldIsRefusedInBothDirections(t *testing.T) {
	for _, tooOld := range []string{"", "0.9.0-dev"} {
		t.Run(tooOld, func(t *testing.T) {
			url, _ := serve(t, Config{ID: 1, ClusterID: cluster}, &fakeNode{}, "127.0.0.1:0")
			err := openAsReleased(t, url, tooOld)
			require.Equal(t, codes.FailedPrecondition, status.Code(err))
			require.ErrorContains(t, err, upgradeAdvice)

			out, from, log := sending(t, serveReleased(t, tooOld))
			eventually(t, "the refusal is logged", func() bool { return strings.Contains(log.String(), upgradeAdvice) })
			out.Send([]*raftpb.Message{message(raftpb.MsgHeartbeat, 0, 0)})
			require.Equal(t, 1, from.unreachable(2))

			require.NoError(t, out.AddPeer(2, []string{serveReleased(t, "0.10.0-dev")}))
			eventually(t, "it is connected after its upgrade", func() bool { return out.ConnectedURL(2) != "" })
			require.NoError(t, openAsReleased(t, url, "0.10.0-dev"))
		})
	}
}
