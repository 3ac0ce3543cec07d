package app

import (
	"cmp"
	"context"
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
const Program = "watch-hub"

// requestBytesMax limits one message from a proxy: a batch of registrations with clients' keys, one of
// which may be as large as the largest --max-request-bytes.
const requestBytesMax = (512 + 2) << 20

// Main reads the configuration and runs a watch-hub until the context ends.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	cfg := NewConfig()
	return process.Program{
		Name: Program, Flags: cfg.processFlags(), Declare: cfg.DeclareProcess, Run: cfg.run,
		Summary: "Run a watch-hub, which matches the changes of a Holdfast cluster against watches.",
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
	h, err := New(c, deps)
	if err != nil {
		return err
	}
	peers := p.Network.Serve(grpcserver.Config{Logger: p.Logger, RecvBytesMax: requestBytesMax, Internal: true, Options: h.cluster.ServerOptions()}, peerListeners...)
	h.Register(peers)
	peers.SetServing(true)
	metrics := p.Network.Serve(grpcserver.Config{Logger: p.Logger, HTTP: h.HTTP(telemetry.MetricsHandler(p.Metrics))}, metricsListeners...)
	// The server starts before the hub announces its address, and stops after the hub has drained.
	parts := append([]lifecycle.Part{peers.Part("peer server")}, h.Parts()...)
	ready := lifecycle.Part{Name: "ready notification", Run: func(ctx context.Context) error {
		for !h.Following() {
			if err := clock.Pause(ctx, 50*time.Millisecond); err != nil {
				return err
			}
		}
		p.NotifyReady()
		return nil
	}}
	return p.Run(ctx, 0, append(parts, metrics.Part("metrics server"), ready)...)
}
