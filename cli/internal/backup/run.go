package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/backup/export"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process/command"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// runFlags are the flags of "backup run".
type runFlags struct {
	cluster     *connect.Flags
	to          *Location
	tempDir     *string
	metricsURLs *config.URLs
	export.Settings
}

func declareRun(f *pflag.FlagSet) connect.Action {
	r := &runFlags{
		cluster: connect.Declare(f, "", "127.0.0.1:2379"), to: DeclareLocation(f, "to"), tempDir: declareTempDir(f),
		metricsURLs: config.NewURLs(config.Listen),
	}
	f.Var(r.metricsURLs, "listen-metrics-urls", "http or unix URLs to serve /metrics and /health on.")
	f.DurationVar(&r.FlushInterval, "flush-interval", 400*time.Millisecond, "Time between writes of new changes to the bucket. If the cluster is lost, so are the changes of about this period.")
	f.DurationVar(&r.SnapshotInterval, "snapshot-interval", time.Hour, "Time between full snapshots.")
	r.Retention = 7 * 24 * time.Hour
	f.Var((*longDuration)(&r.Retention), "retention", "How far back restores must stay possible, such as 36h or 7d. Older objects are deleted; 0 keeps all.")
	f.DurationVar(&r.TakeoverTimeout, "takeover-timeout", 30*time.Second,
		"Time without a write to the bucket after which a passive instance takes over.")
	return r.run
}

func (r *runFlags) check() error {
	const flushesPerTimeoutMin = 3
	switch {
	case r.FlushInterval <= 0 || r.SnapshotInterval <= 0:
		return command.BadInput("--flush-interval and --snapshot-interval must be positive")
	case r.Retention < 0:
		return command.BadInput("--retention is %v: must not be negative", r.Retention)
	case r.TakeoverTimeout/flushesPerTimeoutMin < r.FlushInterval:
		return command.BadInput("--takeover-timeout is %v: must be at least %d times --flush-interval",
			r.TakeoverTimeout, flushesPerTimeoutMin)
	}
	if err := checkTempDir(*r.tempDir); err != nil {
		return command.BadInput("--temp-dir: %v", err)
	}
	return nil
}

// checkTempDir checks that dir is writable.
func checkTempDir(dir string) error {
	probe, err := host.CreateScratch(dir)
	if err != nil {
		return err
	}
	return probe.Close()
}

func (r *runFlags) run(ctx context.Context, c connect.Console) (err error) {
	a, err := r.to.open()
	if err != nil {
		return err
	}
	if err := r.check(); err != nil {
		return err
	}
	client, err := r.cluster.Connect(ctx, c.Logger)
	if err != nil {
		return err
	}
	listening := network.New(c.Logger)
	defer func() { err = errors.Join(err, client.Close(), listening.Close()) }()
	registry := telemetry.NewRegistry("backup")
	exporter := &export.Exporter{
		Settings: r.Settings, Archive: a, Source: &follow.Source{Client: client, Logger: c.Logger, TempDir: *r.tempDir},
		Logger: c.Logger, Reporter: c.Reporter, Metrics: export.NewMetrics(registry),
	}
	listeners, err := listening.ListenMetrics(ctx, r.metricsURLs)
	if err != nil {
		return err
	}
	healthy := func() error { return cmp.Or(r.checkLag(exporter.Metrics.Lag()), exporter.Metrics.Problem()) }
	parts := []lifecycle.Part{r.announcer(ctx, healthy)}
	if len(listeners) > 0 {
		mux := http.NewServeMux()
		mux.Handle("GET /metrics", telemetry.MetricsHandler(registry))
		mux.Handle("GET /health", health.Handler(healthy))
		parts = append(parts, listening.Serve(grpcserver.Config{Logger: c.Logger, HTTP: mux}, listeners...).Part("metrics"))
	}
	return lifecycle.NewGroup(c.Logger, export.StopWithin, append(parts, lifecycle.Part{Name: "backup", Run: func(ctx context.Context) error {
		return explain(exporter.Run(ctx))
	}})...).Run(ctx)
}

// explain rewords the cluster's refusal of the backup's credentials.
func explain(err error) error {
	if code := status.Code(err); code == codes.PermissionDenied || errors.Is(err, rpctypes.ErrGRPCAuthFailed) {
		return fmt.Errorf("%w; the backup needs a user or client certificate with the root role", cluster.Cause(err))
	}
	return err
}

// checkLag returns an error if the backup lags by more than twice the takeover timeout, which leaves a passive
// instance time to take over.
func (r *runFlags) checkLag(lag time.Duration) error {
	if lag > 2*r.TakeoverTimeout {
		return fmt.Errorf("the backup is %v behind", lag.Round(time.Second))
	}
	return nil
}
