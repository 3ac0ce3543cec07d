package overview

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// relayTimeout is how long a member has to record a backup's report.
const relayTimeout = timing.T

// Backups implements statusv1.BackupsServer.
type Backups struct {
	statusv1.UnimplementedBackupsServer
	Cluster *cluster.Client
	// Permit returns an error unless the caller may take backups.
	Permit func(context.Context) error
}

// Report passes the report to all members, so that any proxy finds it, also without a quorum. It returns
// Unavailable if none has recorded it.
func (b *Backups) Report(ctx context.Context, report *statusv1.ReportRequest) (*statusv1.ReportResponse, error) {
	if err := b.Permit(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.Cluster.Timing().Of(relayTimeout))
	defer cancel()
	state, _ := b.Cluster.State()
	var recorded atomic.Bool
	var sending sync.WaitGroup
	for _, m := range state.Members {
		if conn, err := b.Cluster.Pool().Get(m.Address); err == nil && m.Err == nil {
			sending.Go(func() {
				if _, err := statusv1.NewBackupsClient(conn).Report(ctx, proto.CloneOf(report)); err == nil {
					recorded.Store(true)
				}
			})
		}
	}
	if sending.Wait(); !recorded.Load() {
		return nil, status.Error(codes.Unavailable, "holdfast: no member has recorded the backup's report")
	}
	return &statusv1.ReportResponse{}, nil
}
