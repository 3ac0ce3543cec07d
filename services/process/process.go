package process

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process/collector"
)

// Process holds what the parts of a running program share. Everything that it opens is closed after
// Program.Run returns. Its methods are for start-up and must not be called concurrently.
type Process struct {
	Logger  *slog.Logger
	Metrics *prometheus.Registry
	Network *network.Network
	// Memory is the budget that all services of the process share.
	Memory *memory.Budget
	// Stdout is where the program prints that it is ready to serve. Writes never block.
	Stdout io.Writer
	// Audit is nil unless the program is Audited and --audit-log is set.
	Audit *audit.Log

	program  Program
	flags    *config.Set
	tracing  *etcdTracing
	outputs  []*output
	logFiles []io.Closer
	closers  []func() error

	mu       sync.Mutex // the metrics handler reads tracings
	tracings []*telemetry.Telemetry
}

// open creates the logger, the metrics and the network. The caller must call close, also after an error.
func (p *Process) open(settings *logSettings, stdout, stderr io.Writer) error {
	out := asOutput(stdout)
	p.Stdout, p.outputs = out, []*output{out}
	logs, err := p.openLogs(settings, out, asOutput(stderr))
	if err != nil {
		return err
	}
	p.outputs = append(p.outputs, logs...)
	var writers []io.Writer
	for _, o := range logs {
		writers = append(writers, o)
	}
	component, newLogger := p.program.Name, logging.New
	if p.program.Composite {
		component = ""
	}
	if settings.format.String() == "console" {
		newLogger = logging.NewConsole
	}
	p.Logger = newLogger(io.MultiWriter(writers...), p.program.Flags.LogLevel.Level(), component)
	if !settings.formatGiven && len(logs) == 1 && logs[0].isTerminal() {
		p.Logger = slog.New(terminalHandler{w: logs[0], level: p.program.Flags.LogLevel.Level()})
	}
	if settings.unrotated != "" {
		p.Logger.Warn("the log is not rotated, because it is a link, a device or a pipe: name a regular file in --log-outputs", "file", settings.unrotated)
	}
	if _, err := collector.CgroupLimit(); err != nil && !p.program.Embedded {
		p.Logger.Warn("cannot read the cgroup's memory limit, so the process does not follow it: set GOMEMLIMIT", "error", err)
	}
	p.Metrics, p.Network = telemetry.NewRegistry(p.program.Name), network.New(p.Logger)
	p.Defer(p.Network.Close)
	p.Metrics.MustRegister(
		p.Network.Collector(), memoryMetrics(p.Memory),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_log_lines_dropped_total", Help: "Log lines dropped because their output was blocked or failed.",
		}, func() (sum float64) {
			for _, o := range logs {
				sum += float64(o.dropped.Load())
			}
			return sum
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_trace_spans_dropped_total", Help: "Sampled spans dropped because the trace receiver was slow or down.",
		}, p.droppedSpans))
	return nil
}

// Defer registers a function to call after Program.Run returns, last registered first.
func (p *Process) Defer(closer func() error) { p.closers = append(p.closers, closer) }

// Run logs the version and the effective settings, then runs the parts until ctx ends or one fails;
// see lifecycle.NewGroup. A program that refuses to start before this point prints only its error.
func (p *Process) Run(ctx context.Context, stopWithin time.Duration, parts ...lifecycle.Part) error {
	settings := p.flags.Effective()
	attrs := []any{"version", version.Holdfast, "git_sha", version.Commit(), "etcd_api", version.API, "go_version", runtime.Version()}
	if dir, ok := settings["data-dir"]; ok {
		if abs, err := filepath.Abs(dir); err == nil {
			dir = abs
		}
		attrs = append(attrs, "data_dir", dir)
	}
	p.Logger.Info("starting "+p.program.Name, append(attrs, "settings", settings)...)
	return lifecycle.NewGroup(p.Logger, stopWithin, parts...).Run(ctx)
}

// NotifyReady reports to systemd that the program serves, if a unit of Type=notify started it. It only logs a
// failure, and may be called from any goroutine.
func (p *Process) NotifyReady() {
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		p.Logger.Error("cannot notify systemd of readiness", "error", err)
	}
}

// close releases everything and returns err joined with the errors of doing so.
func (p *Process) close(ctx context.Context, err error) error {
	if failure.ExitCode(err) == failure.ExitRemoved { // start scripts wait for etcd's words
		p.Logger.WarnContext(ctx, "the member has been permanently removed from the cluster")
	}
	for _, closer := range slices.Backward(p.closers) {
		err = errors.Join(err, closer())
	}
	var ending sync.WaitGroup // in parallel: each may wait for a receiver that is down
	for _, tracing := range p.tracings {
		ending.Go(func() { tracing.End(ctx, p.Logger) })
	}
	ending.Wait()
	for _, o := range p.outputs {
		o.flush()
	}
	for _, file := range p.logFiles {
		err = errors.Join(err, file.Close())
	}
	return err
}
