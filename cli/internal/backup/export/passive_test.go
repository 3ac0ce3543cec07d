package export

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// fakeHead is cluster 1 at a revision.
type fakeHead struct {
	pb.UnimplementedKVServer
	pb.UnimplementedMaintenanceServer
	migrationv1.UnimplementedMigrationServer
	revision atomic.Int64
	imported *migrationv1.State
}

func (h *fakeHead) ImportStatus(
	context.Context, *migrationv1.ImportStatusRequest,
) (*migrationv1.ImportResponse, error) {
	return &migrationv1.ImportResponse{State: h.imported}, nil
}

func (h *fakeHead) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{ClusterId: 1, Revision: h.revision.Load()}}, nil
}

func (*fakeHead) Alarm(context.Context, *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return &pb.AlarmResponse{}, nil
}

func newPassive(t *testing.T, head *fakeHead) *passive {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterKVServer(server, head)
	pb.RegisterMaintenanceServer(server, head)
	migrationv1.RegisterMigrationServer(server, head)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	logger := slog.New(slog.DiscardHandler)
	client, err := (&connect.Flags{Endpoints: []string{l.Addr().String()}}).Connect(t.Context(), logger)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	b, err := bucket.Open(t.TempDir(), os.Getenv)
	require.NoError(t, err)
	require.NoError(t, b.Create(t.Context(), archive.Snapshot{Sequence: 1, Timeline: 1, Revision: 1, Time: time.Unix(1, 0)}.Name(), nil))
	return &passive{Exporter: &Exporter{
		Archive: &archive.Archive{Bucket: b}, Source: &follow.Source{Client: client, Logger: logger},
		Logger: logger, Metrics: NewMetrics(prometheus.NewRegistry()),
	}}
}

func TestPassiveCountsOnlyTheProgressOfItsSource(t *testing.T) {
	head := &fakeHead{}
	s := newPassive(t, head)
	for i, step := range []struct {
		name        string
		source, log int64
		counts      bool
	}{
		{"up to date", 5, 5, true},
		{"just behind", 6, 5, true},
		{"an idle clone", 7, 5, false},
		{"caught up", 7, 7, true},
		{"a busy clone", 7, 9, false},
	} {
		head.revision.Store(step.source)
		sequence, at := uint64(i+1), int64(i+1)
		data, err := (&segment.Segment{
			Sequence: sequence, StateSequence: sequence, Timeline: 1, ClusterID: 1,
			AfterRevision: step.log, LastRevision: step.log, Time: at, State: &follow.State{Auth: &follow.Auth{}},
		}).Encode(nil)
		require.NoError(t, err)
		require.NoError(t, s.Archive.Append(t.Context(), sequence, data))
		last, err := s.observe(t.Context(), sequence-1)
		require.NoError(t, err)
		require.Equal(t, sequence, last)
		require.Equal(t, step.counts, s.Metrics.complete.Load() == at, step.name)
	}
}
