package app

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process"
)

// Program is the name of the process and of its traces.
const Program = "lease-service"

// Main reads the configuration and runs a lease-service until the context ends.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	cfg := NewConfig()
	return process.Program{
		Name: Program, Flags: cfg.processFlags(), Declare: cfg.DeclareProcess, Run: cfg.run,
		Summary: "Run a lease-service, which answers keepalives and expires the leases of a Holdfast cluster.",
		Finish:  func(config.Outcome) error { return cfg.Finish() },
	}.Main(ctx, src, stdout, stderr)
}

func (c *Config) run(ctx context.Context, p *process.Process) (err error) {
	deps := Dependencies{Logger: p.Logger, Metrics: p.Metrics, Network: p.Network, Memory: p.Memory}
	if deps.Tracers, err = p.Tracers(ctx, ""); err != nil {
		return err
	}
	peerListeners, peerErr := p.Network.ListenPeers(ctx, c.ListenPeerURLs)
	metricsListeners, metricsErr := p.Network.ListenMetrics(ctx, c.ListenMetricsURLs)
	if err := cmp.Or(peerErr, metricsErr); err != nil {
		return err
	}
	if deps.Bus, err = p.Bus(); err != nil {
		return err
	}
	instance, err := New(c, deps)
	if err != nil {
		return err
	}
	defer instance.Close()
	peers := p.Network.Serve(grpcserver.Config{Logger: p.Logger, Internal: true, Options: instance.nodes.ServerOptions()}, peerListeners...)
	instance.Register(peers)
	peers.SetServing(true)
	metrics := p.Network.Serve(grpcserver.Config{Logger: p.Logger, HTTP: instance.HTTP(telemetry.MetricsHandler(p.Metrics))}, metricsListeners...)
	parts := append([]lifecycle.Part{metrics.Part("metrics server")}, instance.Parts(peers.Part("peer server"))...)
	ready := lifecycle.Part{Name: "ready line", Run: func(ctx context.Context) error {
		for !instance.Serving() {
			if err := clock.Pause(ctx, 50*time.Millisecond); err != nil {
				return err
			}
		}
		_, _ = fmt.Fprintf(p.Stdout, "%s: ready, name %s\n", Program, c.Name)
		p.NotifyReady()
		return nil
	}}
	return p.Run(ctx, 0, append(parts, ready)...)
}
