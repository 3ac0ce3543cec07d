package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// migrator holds what the commands share.
type migrator struct {
	*options
	// source and target are nil if the command does not need them and their flag is empty.
	source         *follow.Source
	target         *target
	log            *slog.Logger
	progress       *progress.Reporter
	stdout, stderr io.Writer
	clients        []*connect.Client
	// sourceURLs has --from and the client URLs of the source's members. It is nil until the source has listed those.
	sourceURLs atomic.Pointer[[]string]
}

func newMigrator(ctx context.Context, o *options, stdout, stderr io.Writer) (_ *migrator, err error) {
	m := &migrator{options: o, log: logging.New(stderr, slog.LevelInfo, ""), stdout: stdout, stderr: stderr}
	m.progress = progress.New(stderr, m.log)
	dial := func(flags *connect.Flags) (client *connect.Client) {
		if err == nil {
			if client, err = flags.Connect(ctx, m.log); err == nil {
				m.clients = append(m.clients, client)
			}
		}
		return client
	}
	if len(o.from.Endpoints) > 0 {
		m.source = &follow.Source{Client: dial(o.from), Logger: m.log, TempDir: o.tempDir}
	}
	if len(o.to.Endpoints) > 0 {
		m.target = &target{log: m.log, logins: []*connect.Client{dial(o.to)}}
		if imported := *o.to; o.from.User != "" {
			imported.UseLoginOf(o.from)
			m.target.logins = append(m.target.logins, dial(&imported))
		}
	}
	if err != nil {
		m.close()
		return nil, err
	}
	if m.source != nil && m.target != nil && o.from.User != "" {
		m.target.logins[1].SharePassword(m.source.Client)
	}
	return m, nil
}

func (m *migrator) close() {
	for _, client := range m.clients {
		_ = client.Close() // the command's result is already known
	}
}

// executeWithMetrics runs the command, and serves --listen-metrics-urls if that is set.
func (m *migrator) executeWithMetrics(ctx context.Context) (err error) {
	if m.metricsURLs == nil || m.metricsURLs.String() == "" {
		return m.execute(ctx)
	}
	listening := network.New(m.log)
	defer func() { err = errors.Join(err, listening.Close()) }()
	listeners, err := listening.ListenMetrics(ctx, m.metricsURLs)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", telemetry.MetricsHandler(telemetry.NewRegistry("standby")))
	metrics := listening.Serve(grpcserver.Config{Logger: m.log, HTTP: mux}, listeners...).Part("metrics")
	return lifecycle.NewGroup(m.log, 0, metrics, lifecycle.Part{Name: "standby", Run: m.execute}).Run(ctx)
}

// conn returns the connection to the "source" or the "target".
func (m *migrator) conn(side string) grpc.ClientConnInterface {
	if side == "source" {
		return m.source.Client
	}
	return m.target
}

// errSilent is returned by within, wrapped, after the timeout.
var errSilent = errors.New("did not respond")

// within runs a call to one side with the command's timeout, and names the side in its error.
func (m *migrator) within[T any](ctx context.Context, side string, call func(context.Context) (T, error)) (T, error) {
	return m.withinLimit(ctx, m.timeout, side, call)
}

func (m *migrator) withinLimit[T any](ctx context.Context, timeout time.Duration, side string,
	call func(context.Context) (T, error),
) (T, error) {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := call(bounded)
	if m.standby {
		side = map[string]string{"source": "primary", "target": "standby"}[side]
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("the %s %w within %v", side, errSilent, timeout)
	case err != nil && !errors.Is(err, follow.ErrDiverged):
		err = fmt.Errorf("the %s: %w", side, plain(err))
	}
	return result, err
}

// ask is within for one unary call. action describes it in the log of its retries.
func (m *migrator) ask[Request, Response, Option any](ctx context.Context, side, action string,
	method func(context.Context, Request, ...Option) (Response, error), request Request,
) (Response, error) {
	return m.within(ctx, side, func(ctx context.Context) (Response, error) {
		return connect.Call(ctx, m.log, action, method, request)
	})
}

// onSource is within for calls to the source that have no result.
func (m *migrator) onSource(ctx context.Context, call func(context.Context) error) error {
	_, err := m.within(ctx, "source", func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

// plain removes gRPC's prefix from the text of an error.
func plain(err error) error {
	if s, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return errors.New(s.GRPCStatus().Message())
	}
	return err
}
