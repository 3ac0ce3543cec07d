package app

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	adminapi "github.com/holdfastdb/holdfast/consensus-node/internal/api/admin"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/httpapi"
	"github.com/holdfastdb/holdfast/consensus-node/internal/cli"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Program is the name of the process and of its traces.
const Program = "consensus-node"

// Main runs the subcommand that the arguments name, or else a node until ctx ends. Errors are one line
// each.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	for cfg := NewConfig(); ; {
		err := mainWith(ctx, cfg, src, stdout, stderr)
		if cfg = NewConfig(); !cfg.RejoinAfter(err) {
			return err
		}
	}
}

func mainWith(ctx context.Context, cfg *Config, src config.Source, stdout, stderr io.Writer) error {
	return process.Program{
		Name: Program, Audited: true, Flags: cfg.processFlags(), Run: cfg.run, Commands: Commands(),
		Summary: "Run a consensus node, which replicates and stores the data of a Holdfast cluster.",
		Declare: func(set *config.Set) { cfg.DeclareMember(set); cfg.DeclareProcess(set) },
		// A signal must not turn a host name lookup into a configuration error.
		Finish: func(config.Outcome) error { return cfg.finish(context.WithoutCancel(ctx)) },
	}.Main(ctx, src, stdout, stderr)
}

// Commands returns the subcommands snapshot, log, migrate and resize.
func Commands() []command.Command { return cli.Commands() }

// Join determines this member's identity and peer URLs from its data directory and the other
// members, and records them in cfg. It uses the Logger and Network of deps. It takes up to 10 s for a
// member that joins a running cluster, and up to 4 s on the first start of a new cluster. With a
// discovery service it waits until all initial members have registered. With --auto-membership it waits until
// the member may bootstrap or join, serves the peer and metrics URLs meanwhile, and uses Metrics and Audit too.
//
// Call it before Open and before binding the peer address, so that members that start together do
// not wait for each other. Errors are one line each, of kind failure.Config.
func Join(ctx context.Context, cfg *Config, deps Dependencies) (err error) {
	flags := cfg.flags()
	flags.Auto = cfg.waitWith(deps)
	cfg.discovered, err = bootstrap.Discover(ctx, flags, peers.Client{Network: deps.Network, Timing: cfg.timing()}, deps.Logger)
	cfg.InitialCluster = flags.Cluster
	if urls := cfg.discovered.PeerURLs; err == nil && len(urls) > 0 {
		return cfg.AdvertisePeerURLs.Set(strings.Join(urls, ","))
	}
	return err
}

func (c *Config) run(ctx context.Context, p *process.Process) (err error) {
	deps := Dependencies{
		Logger: p.Logger, Metrics: p.Metrics, Buffers: &codec.Pool{}, Network: p.Network, Audit: p.Audit,
		Memory: p.Memory,
	}
	if deps.Tracers, err = p.Tracers(ctx, ""); err != nil {
		return err
	}
	if err := Join(ctx, c, deps); err != nil {
		return lifecycle.StartError(ctx, err)
	}
	// Bind before the data directory is touched, so that a port in use leaves nothing written.
	peerListeners, peerErr := p.Network.ListenPeers(ctx, c.ListenPeerURLs)
	adminListeners, adminErr := p.Network.ListenAdmin(ctx, c.ListenAdminURLs)
	metricsListeners, metricsErr := p.Network.ListenMetrics(ctx, c.ListenMetricsURLs)
	if err := cmp.Or(peerErr, adminErr, metricsErr); err != nil {
		return lifecycle.StartError(ctx, err)
	}
	if err := c.checkInitialAuth(p.Network.Guard()); err != nil {
		return err
	}
	if deps.Bus, err = p.Bus(); err != nil {
		return err
	}
	n, err := Open(c, deps) //nolint:contextcheck // closing after a failure must not be cut short
	if err != nil {
		return err
	}
	p.Defer(n.Close)

	peerServer := p.Network.Serve(grpcserver.Config{
		Logger: p.Logger, HTTP: n.PeerHTTP(), Internal: true, Payloads: deps.Buffers, Options: n.ServerOptions(),
	}, peerListeners...)
	n.Register(peerServer)
	monitoring := httpapi.Monitoring(n.describe.Backend, c.timing().Of(2*timing.T), telemetry.MetricsHandler(p.Metrics))
	observed := grpcserver.Config{Logger: p.Logger, HTTP: telemetry.WithProfiles(c.Profiles, monitoring)}
	metrics, responses := p.Network.Serve(observed, metricsListeners...), adminapi.NewMemory(n.deps.Memory)
	if err := p.Metrics.Register(responses.Queue); err != nil {
		return err
	}
	observed.Options = responses.ServerOptions()
	observed.IgnoreHalfClose = true
	admin := p.Network.Serve(observed, adminListeners...)
	adminapi.Register(admin, n.server.Dispatcher, p.Network.ClientCertAuth(), responses)
	ready := lifecycle.Part{Name: "ready line", Run: func(ctx context.Context) error { n.announceReady(ctx, admin, p); return nil }}
	parts := append(n.Parts(), peerServer.Part("peer server"), admin.Part("admin server"), metrics.Part("metrics server"), n.LastPart(), ready)
	return p.Run(ctx, 0, parts...)
}

// PeerBytesMax is the size of the largest message that every release accepts on the peer address.
// Node.ServerOptions raises that limit.
const PeerBytesMax = 64 << 20

// announceReady prints the ready line and notifies systemd once the node can serve a linearizable read.
func (n *Node) announceReady(ctx context.Context, admin *grpcserver.Server, p *process.Process) {
	if n.machine.Readable(ctx) != nil { // waits for a leader; fails only at shutdown
		return
	}
	if p.Network.Guard().Exposed() != nil { // the node is about to exit
		return
	}
	admin.SetServing(true)
	for !n.Listed() { // a new member can be promoted only once it has published its name
		if clock.Pause(ctx, 10*time.Millisecond) != nil {
			return
		}
	}
	n.log.Info("ready to serve client requests")
	_, _ = fmt.Fprintf(p.Stdout, "%s: ready, name %s\n", Program, n.cfg.Name)
	p.NotifyReady()
}
