package app

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/holdfastdb/holdfast/services/buffers"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/grpcserver"
	"github.com/holdfastdb/holdfast/services/health"
	"github.com/holdfastdb/holdfast/services/lifecycle"
	"github.com/holdfastdb/holdfast/services/logging"
	"github.com/holdfastdb/holdfast/services/telemetry"
	"github.com/holdfastdb/holdfast/services/version"
)

// Program is the name of the process and of its traces.
const Program = "proxy"

// Main is the process: it reads the configuration and runs until the context ends. Errors are one line each.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) (err error) {
	cfg := NewConfig()
	set := config.NewSet(Program)
	cfg.DeclareProcess(set)
	cfg.DeclareClients(set)
	rest, askHealth := health.Asked(src.Args)
	src.Args = rest
	outcome, err := set.Parse(src)
	switch {
	case err != nil:
		return err
	case outcome.Help:
		return set.WriteHelp(stdout)
	case outcome.Version:
		_, err := fmt.Fprint(stdout, version.Text(Program))
		return err
	}
	if askHealth {
		return health.Own(ctx, stdout, "listen-metrics-urls", cfg.ListenMetricsURLs.HostPorts())
	}
	if err := cfg.Finish(); err != nil {
		return err
	}
	logger := logging.New(stderr, cfg.LogLevel.Level(), Program)
	for _, warning := range outcome.Warnings {
		logger.Warn(warning)
	}
	tracing, err := telemetry.Start(ctx, telemetry.Config{
		ServiceName: Program, InstanceID: cfg.Name, OTLPEndpoint: cfg.OTLPEndpoint, SampleRatio: cfg.OTLPSampleRatio, Logger: logger,
	})
	if err != nil {
		return err
	}
	defer tracing.End(ctx, logger)
	registry := telemetry.NewRegistry(Program)
	handler := telemetry.MetricsHandler(registry)
	files := grpcserver.NewFiles(logger)
	metricsListeners, err := files.Listen(ctx, cfg.ListenMetricsURLs.HostPorts()...)
	if err != nil {
		return err
	}
	deps := Dependencies{Logger: logger, Metrics: registry, MetricsHandler: handler, Files: files, Buffers: &buffers.Pool{}}
	if tracing.Enabled() {
		deps.Tracers = tracing.TracerProvider()
	}
	proxy, err := New(ctx, cfg, deps)
	if err != nil {
		for _, l := range metricsListeners {
			err = errors.Join(err, l.Close())
		}
		return err
	}
	metrics := grpcserver.New(grpcserver.Config{Logger: logger, HTTP: proxy.HTTP(handler)}, metricsListeners...)
	// It stops last: until then it says that the proxy drains.
	parts := append([]lifecycle.Part{metrics.Part("metrics server")}, proxy.Parts()...)
	return lifecycle.NewGroup(logger, cfg.DrainDelay+cfg.DrainTimeout+lifecycle.StopWithinDefault, parts...).Run(ctx)
}
