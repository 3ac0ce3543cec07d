package generation_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// echo answers each announcement with a topology that lists it, and implements no other call.
type echo struct {
	consensusv1.UnimplementedConsensusServer
}

func (echo) Join(stream consensusv1.Consensus_JoinServer) error {
	for {
		announcement, err := stream.Recv()
		if err == nil {
			err = stream.Send(&consensusv1.Topology{Services: []*consensusv1.Announcement{announcement}})
		}
		if err != nil {
			return err
		}
	}
}

func TestServerComparesTheCallersGeneration(t *testing.T) {
	ours := generation.ID{Cluster: 1, Generation: 5}
	for name, c := range map[string]struct {
		own, caller      generation.ID
		compare, refused bool
	}{
		"same":             {own: ours, caller: ours, compare: true},
		"none named":       {own: ours, compare: true},
		"other generation": {own: ours, caller: generation.ID{Cluster: 1}, compare: true, refused: true},
		"other cluster":    {own: ours, caller: generation.ID{Cluster: 2, Generation: 5}, compare: true, refused: true},
		"own is pending":   {caller: ours, compare: true, refused: true},
		"joining":          {caller: ours},
	} {
		t.Run(name, func(t *testing.T) {
			server := grpc.NewServer(generation.ServerOptions(func() (generation.ID, bool) { return c.own, c.compare })...)
			consensusv1.RegisterConsensusServer(server, echo{})
			listener := bufconn.Listen(1 << 10)
			go func() { _ = server.Serve(listener) }()
			defer server.Stop()
			dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
			conn, err := grpcclient.Dial(grpcclient.Config{Options: []grpc.DialOption{dial}}, "node")
			require.NoError(t, err)
			defer conn.Close()
			client, ctx := consensusv1.NewConsensusClient(conn), c.caller.Attach(t.Context())

			_, callErr := client.LeaseHeartbeat(ctx, &consensusv1.LeaseHeartbeatRequest{})
			feed, err := client.Feed(ctx, &consensusv1.FeedRequest{})
			require.NoError(t, err)
			_, streamErr := feed.Recv()
			join, err := client.Join(ctx)
			require.NoError(t, err)
			require.NoError(t, join.Send(&consensusv1.Announcement{Name: "hub1"}))
			topology, err := join.Recv()
			require.NoError(t, err)
			if !c.refused {
				require.Equal(t, "hub1", topology.GetServices()[0].GetName())
				require.Equal(t, []codes.Code{codes.Unimplemented, codes.Unimplemented}, []codes.Code{status.Code(callErr), status.Code(streamErr)})
				return
			}
			require.Empty(t, topology.GetServices()[0].GetName())
			_, joinErr := join.Recv()
			for _, err := range []error{callErr, streamErr, joinErr} {
				require.ErrorIs(t, err, generation.ErrOtherGeneration)
			}
		})
	}
}
