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

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/lifecycle"
	"github.com/holdfastdb/holdfast/services/logging"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/telemetry"
	"github.com/holdfastdb/holdfast/services/version"
)

// Process holds what the parts of a running program share. Everything that it opens is closed after
// Program.Run returns. Its methods are for start-up and must not be called concurrently.
type Process struct {
	Logger  *slog.Logger
	Metrics *prometheus.Registry
	Network *network.Network
	// Stdout takes the ready line. Writes never block.
	Stdout io.Writer

	program Program
	flags   *config.Set
	outputs []*output
	closers []func() error

	mu       sync.Mutex // the metrics handler reads tracings
	tracings []*telemetry.Telemetry
}

func newProcess(prog Program, flags *config.Set, stdout, stderr io.Writer) *Process {
	component := prog.Name
	if prog.Composite {
		component = ""
	}
	out, logs := asOutput(stdout), asOutput(stderr)
	logger := logging.New(logs, prog.Flags.LogLevel.Level(), component)
	p := &Process{
		Logger: logger, Metrics: telemetry.NewRegistry(prog.Name), Network: network.New(logger), Stdout: out,
		program: prog, flags: flags, outputs: []*output{out, logs},
	}
	p.Defer(p.Network.Close)
	p.Metrics.MustRegister(
		p.Network.Collector(),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_log_lines_dropped_total", Help: "Log lines dropped because stderr was blocked or closed.",
		}, func() float64 { return float64(logs.dropped.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_trace_spans_dropped_total", Help: "Sampled spans dropped because the trace receiver was slow or down.",
		}, p.droppedSpans))
	return p
}

// Defer registers a function to call after Program.Run returns, last registered first.
func (p *Process) Defer(closer func() error) { p.closers = append(p.closers, closer) }

// Tracers returns a tracer provider, or nil if tracing is off. component names one service of a
// composite program and is empty otherwise.
func (p *Process) Tracers(ctx context.Context, component string) (trace.TracerProvider, error) {
	flags := p.program.Flags
	cfg := telemetry.Config{
		ServiceName: p.program.Name, Component: component, InstanceID: *flags.Name,
		OTLPEndpoint: *flags.OTLPEndpoint, SampleRatio: 1, Logger: p.Logger,
	}
	if flags.SampleRatio != nil {
		cfg.SampleRatio = *flags.SampleRatio
	}
	tracing, err := telemetry.Start(ctx, cfg)
	if err != nil || !tracing.Enabled() {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tracings = append(p.tracings, tracing)
	return tracing.TracerProvider(), nil
}

func (p *Process) droppedSpans() (sum float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, tracing := range p.tracings {
		sum += float64(tracing.Dropped())
	}
	return sum
}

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

// close releases everything and returns err joined with the errors of doing so.
func (p *Process) close(ctx context.Context, err error) error {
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
	return err
}
