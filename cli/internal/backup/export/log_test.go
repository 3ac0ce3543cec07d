package export

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// farSource is compacted at revision 2, and takes a long round trip for a read.
type farSource struct{ pb.UnimplementedKVServer }

func (farSource) Range(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := clock.Pause(ctx, 600*time.Millisecond); err != nil {
		return nil, err
	}
	if request.GetRevision() < 2 {
		return nil, rpctypes.ErrGRPCCompacted
	}
	return &pb.RangeResponse{}, nil
}

func TestSegmentsRecordTheCompactionOfAFarSource(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, logger := grpc.NewServer(), slog.New(slog.DiscardHandler)
	pb.RegisterKVServer(server, &farSource{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	client, err := (&connect.Flags{Endpoints: []string{listener.Addr().String()}}).Connect(t.Context(), logger)
	require.NoError(t, err)
	defer client.Close()

	l := &segmentLog{Exporter: &Exporter{Source: &follow.Source{Client: client, Logger: logger}}}
	for range 5 {
		l.readCompaction(t.Context(), 2)
	}
	require.EqualValues(t, 2, l.at.state.CompactRevision)
}
