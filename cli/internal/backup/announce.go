package backup

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/version"
)

const (
	// announceInterval is the pause between two reports to the cluster, and the shortest timeout of one.
	announceInterval = 2 * time.Second
	// unsupportedInterval is the pause while the cluster is etcd, which takes no reports.
	unsupportedInterval = time.Minute
)

// announcer returns the part that reports the backup's health to the cluster, for `holdfast status`. It
// announces a shutdown only if process has ended, so a backup that exits with an error is listed as down.
func (r *runFlags) announcer(process context.Context, healthy func() error) lifecycle.Part {
	return lifecycle.Part{Name: "status reports", Run: func(ctx context.Context) error {
		// With its own client, a failed report does not move the backup to another endpoint.
		client, err := r.cluster.Connect(ctx, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		machine, _ := host.Current().Name() // the name is only a label
		run := rand.Uint64()
		var timeout connect.AdaptiveTimeout
		send := func(ctx context.Context, stopping bool) error {
			report := &statusv1.ReportRequest{Name: machine, Run: run, Destination: publicURL(r.to.url), Version: version.Holdfast, Stopping: stopping}
			if problem := healthy(); problem != nil {
				report.Problem = strings.ToValidUTF8(problem.Error(), "?") // it may quote the bucket's response
			}
			return timeout.Run(ctx, announceInterval, connect.CallTimeout, func(ctx context.Context) error {
				_, err := statusv1.NewBackupsClient(client).Report(ctx, report)
				return err
			})
		}
		for accepted := false; ctx.Err() == nil; {
			pause := announceInterval
			if err := send(ctx, false); err == nil {
				accepted = true
			} else if status.Code(err) == codes.Unimplemented {
				client.Reset() // the next endpoint may be Holdfast
				if !accepted {
					pause = unsupportedInterval
				}
			}
			_ = clock.Pause(ctx, pause) // the loop ends with ctx
		}
		if process.Err() != nil {
			_ = send(context.WithoutCancel(ctx), true) // if it is lost, the backup is listed as down
		}
		return client.Close()
	}}
}

// publicURL returns a bucket's URL without credentials and parameters.
func publicURL(bucket string) string {
	if u, err := url.Parse(bucket); err == nil && strings.Contains(bucket, "://") {
		bucket = u.Scheme + "://" + u.Host + u.Path
	}
	return strings.ToValidUTF8(bucket, "?")
}
