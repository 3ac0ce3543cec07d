package backup

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// farCluster takes longer than announceInterval to accept a report.
type farCluster struct {
	statusv1.UnimplementedBackupsServer
	accepted func()
}

func (c farCluster) Report(ctx context.Context, _ *statusv1.ReportRequest) (*statusv1.ReportResponse, error) {
	if err := clock.Pause(ctx, announceInterval+100*time.Millisecond); err != nil {
		return nil, err
	}
	c.accepted()
	return &statusv1.ReportResponse{}, nil
}

func TestReportsReachAFarCluster(t *testing.T) {
	t.Parallel()
	ctx, accepted := context.WithTimeout(t.Context(), 30*time.Second)
	defer accepted()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	statusv1.RegisterBackupsServer(server, farCluster{accepted: accepted})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	flags := &runFlags{cluster: &connect.Flags{Endpoints: []string{listener.Addr().String()}}, to: &Location{}}
	require.NoError(t, flags.announcer(t.Context(), func() error { return nil }).Run(ctx))
	require.ErrorIs(t, ctx.Err(), context.Canceled, "no report was accepted")
}
