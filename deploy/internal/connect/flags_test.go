package connect_test

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
)

// The kernel of a paused process still accepts connections.
func TestPausedEndpointFailsWithTimeLeftForAnother(t *testing.T) {
	t.Parallel()
	paused, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer paused.Close()
	client, err := (&connect.Flags{Endpoints: []string{paused.Addr().String()}}).Connect(slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), connect.CallTimeout*3/4)
	defer cancel()
	_, err = pb.NewClusterClient(client).MemberList(ctx, &pb.MemberListRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err), err)
}
