package app

import (
	"context"
	"io"

	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process"
)

// Program is the name of the process and of its traces.
const Program = "proxy"

// Main reads the configuration and runs a proxy until the context ends.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	cfg := NewConfig()
	return process.Program{
		Name: Program, Flags: cfg.processFlags(), Run: cfg.run, Audited: true,
		Summary: "Run a proxy, which serves etcd's API to the clients of a Holdfast cluster.",
		Declare: func(set *config.Set) { cfg.DeclareProcess(set); cfg.DeclareClients(set) },
		Finish:  func(config.Outcome) error { return cfg.Finish() },
	}.Main(ctx, src, stdout, stderr)
}

func (c *Config) run(ctx context.Context, p *process.Process) (err error) {
	deps := Dependencies{
		Logger: p.Logger, Network: p.Network, Metrics: p.Metrics, MetricsHandler: telemetry.MetricsHandler(p.Metrics),
		Buffers: &codec.Pool{},
		Audit:   p.Audit, Memory: p.Memory,
	}
	if deps.Tracers, err = p.Tracers(ctx, ""); err != nil {
		return err
	}
	metricsListeners, err := p.Network.ListenMetrics(ctx, c.ListenMetricsURLs)
	if err != nil {
		return err
	}
	proxy, err := New(ctx, c, deps)
	if err != nil {
		return err
	}
	metrics := p.Network.Serve(grpcserver.Config{Logger: p.Logger, HTTP: proxy.HTTP(deps.MetricsHandler)}, metricsListeners...)
	// The metrics server stops last, so that /health reports the drain.
	parts := append([]lifecycle.Part{metrics.Part("metrics server")}, proxy.Parts()...)
	ready := lifecycle.Part{Name: "ready notification", Run: func(ctx context.Context) error {
		select {
		case <-proxy.Ready():
			p.NotifyReady()
		case <-ctx.Done():
		}
		return nil
	}}
	return p.Run(ctx, c.DrainDelay+c.DrainTimeout+lifecycle.StopWithinDefault, append(parts, ready)...)
}
