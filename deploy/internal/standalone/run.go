package standalone

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	lease "github.com/holdfastdb/holdfast/lease-service/app"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	proxy "github.com/holdfastdb/holdfast/proxy/app"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process"
	hub "github.com/holdfastdb/holdfast/watch-hub/app"
)

// run runs all four services as one group, starting the node first and the proxy last.
func (s *settings) run(ctx context.Context, p *process.Process, ready readyFunc) error {
	for _, path := range s.ignoredDataDirs {
		if err := checkIgnored(s.node.DataDir, path); err != nil {
			return err
		}
		p.Logger.Warn("ignoring another directory that has data: set --data-dir to its full path to use it",
			"path", path, "data_dir", s.node.DataDir)
	}
	p.Network.Guard().SetStandalone()
	joining := consensus.Dependencies{Logger: component(p.Logger, consensus.Program), Network: p.Network, Metrics: p.Metrics, Audit: p.Audit}
	if err := consensus.Join(ctx, s.node, joining); err != nil {
		return lifecycle.StartError(ctx, err)
	}
	if err := s.introduce(); err != nil { // repeated because Join may have found other addresses
		return err
	}
	if s.node.FeedBufferBytes == feedBuffer { // the default shrinks with the budget
		s.node.FeedBufferBytes = max(uint(p.Memory.Scale(feedBuffer)), hub.WatchBufferBytesMin)
	}
	a := &assembly{Process: p, settings: s, ready: ready, inProcess: inprocess.New(program), buffers: &codec.Pool{}}
	parts, err := a.assemble(ctx)
	if err != nil {
		return err
	}
	return p.Run(ctx, 0, parts...)
}

// assembly holds the four connected services.
type assembly struct {
	*process.Process
	node  *consensus.Node
	hub   *hub.Hub
	lease *lease.Instance
	proxy *proxy.Proxy

	settings  *settings
	ready     readyFunc
	bound     []string // the addresses of the client listeners
	changes   *processBus
	inProcess *inprocess.Conn
	buffers   *codec.Pool // for the node's large responses; the proxy returns them to the pool
}

// assemble builds the services, starting with the node, and returns their parts. The services call each other
// through in-process gRPC (package inprocess); other processes reach them on the peer URLs.
func (a *assembly) assemble(ctx context.Context) (_ []lifecycle.Part, err error) {
	s := a.settings
	// Bind before touching the data directory, so that nothing is written if a port is in use.
	clientListeners, clientErr := a.Network.Listen(ctx, s.proxy.ListenClientURLs)
	peerListeners, peerErr := a.Network.ListenPeers(ctx, s.node.ListenPeerURLs)
	metricsListeners, metricsErr := a.Network.ListenMetrics(ctx, s.proxy.ListenMetricsURLs)
	if err := cmp.Or(clientErr, peerErr, metricsErr); err != nil {
		return nil, lifecycle.StartError(ctx, err)
	}
	if err := config.FillPorts(s.node.AdvertiseClientURLs, s.proxy.ListenClientURLs, clientListeners); err != nil {
		return nil, err
	}
	for _, l := range clientListeners {
		a.bound = append(a.bound, l.Addr().String())
	}
	if a.changes, err = newProcessBus(s.bus, a.Network, a.Memory, component(a.Logger, "bus")); err != nil {
		return nil, err
	}
	a.Defer(a.changes.close)
	if err := a.buildNode(ctx); err != nil {
		return nil, err
	}
	a.Network.RefuseUsersAsPeers(a.node.IsLimitedUser)
	peers := a.Network.Serve(grpcserver.Config{
		Logger: a.Logger, HTTP: a.node.PeerHTTP(), Internal: true, Payloads: a.buffers, Options: a.node.ServerOptions(),
	}, peerListeners...)
	a.node.Register(peers)
	for _, build := range []func(context.Context, grpc.ServiceRegistrar) error{a.buildHub, a.buildLease} {
		if err := build(ctx, peers); err != nil {
			return nil, err
		}
	}
	if err := a.buildProxy(ctx, clientListeners); err != nil {
		return nil, err
	}
	metrics := a.Network.Serve(grpcserver.Config{Logger: a.Logger, HTTP: a.proxy.HTTP(telemetry.MetricsHandler(a.Metrics))}, metricsListeners...)
	return slices.Concat(
		a.node.Parts(), []lifecycle.Part{peers.Part("peer server"), metrics.Part("metrics server")},
		a.hub.Parts(), a.lease.Parts(), a.proxy.Parts(),
		[]lifecycle.Part{a.node.LastPart(), {Name: "ready line", Run: a.announceReady}},
	), nil
}

func (a *assembly) buildNode(ctx context.Context) error {
	tracers, changes, err := a.common(ctx, consensus.Program)
	if err != nil {
		return err
	}
	a.node, err = consensus.Open(a.settings.node, consensus.Dependencies{ //nolint:contextcheck // cleanup after a failure must not be canceled
		Logger: component(a.Logger, consensus.Program), Tracers: tracers, Metrics: a.Metrics, Bus: changes, Buffers: a.buffers, SpeakAlways: true,
		Network: a.Network, Audit: a.Audit, Memory: a.Memory, Starting: a.starting,
	})
	if err != nil {
		return err
	}
	a.Defer(a.node.Close)
	a.Defer(func() error { a.inProcess.Close(); return nil })
	a.node.RegisterConsensus(a.inProcess)
	return nil
}

func (a *assembly) buildHub(ctx context.Context, peers grpc.ServiceRegistrar) error {
	tracers, changes, err := a.common(ctx, hub.Program)
	if err != nil {
		return err
	}
	cfg := hub.NewConfig()
	cfg.WatchBufferBytes = max(a.settings.node.FeedBufferBytes, hub.WatchBufferBytesMin) // the same changes that the node retains
	cfg.Zone = a.settings.node.Zone
	cfg.Name, cfg.Address, cfg.ConsensusEndpoints = a.settings.node.Name, a.settings.node.AdvertisePeerURLs.DialAddresses()[0], a.settings.proxy.ConsensusEndpoints
	a.hub, err = hub.New(cfg, hub.Dependencies{
		Logger: component(a.Logger, hub.Program), Tracers: tracers, Metrics: a.Metrics, Bus: changes, Prefer: cfg.Address, Own: cfg.Address, Memory: a.Memory,
		Dial: func(address string) (cluster.Conn, error) { return a.dial(address) },
	})
	if err != nil {
		return err
	}
	a.hub.Register(peers)
	a.hub.Register(a.inProcess)
	return nil
}

func (a *assembly) buildLease(ctx context.Context, peers grpc.ServiceRegistrar) error {
	tracers, changes, err := a.common(ctx, lease.Program)
	if err != nil {
		return err
	}
	a.lease, err = lease.New(a.settings.lease, lease.Dependencies{
		Logger: component(a.Logger, lease.Program), Tracers: tracers, Metrics: a.Metrics, Bus: changes, Memory: a.Memory,
		Dial: func(address string) (cluster.Conn, error) { return a.dial(address) },
		Own:  a.settings.proxy.Own,
	})
	if err != nil {
		return err
	}
	a.Defer(func() error { a.lease.Close(); return nil })
	a.lease.Register(peers)
	a.lease.Register(a.inProcess)
	return nil
}

func (a *assembly) buildProxy(ctx context.Context, clients []net.Listener) error {
	tracers, err := a.Tracers(ctx, proxy.Program)
	if err != nil {
		return err
	}
	a.proxy, err = proxy.New(ctx, a.settings.proxy, proxy.Dependencies{
		Logger: component(a.Logger, proxy.Program), Tracers: tracers, Metrics: a.Metrics,
		MetricsHandler: telemetry.MetricsHandler(a.Metrics), Network: a.Network, ClientListeners: clients, Buffers: a.buffers, Audit: a.Audit, Memory: a.Memory,
		Dial: func(address string) (cluster.Conn, error) { return a.dial(address) },
	})
	return err
}

// common returns the tracer provider and bus connection for the named service. The connection is closed at shutdown.
func (a *assembly) common(ctx context.Context, name string) (trace.TracerProvider, bus.Bus, error) {
	tracers, err := a.Tracers(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	connection, err := a.changes.connect(name)
	if err == nil {
		a.Defer(connection.Close)
	}
	return tracers, connection, err
}

// component returns the logger for the named service.
func component(logger *slog.Logger, name string) *slog.Logger { return logger.With("component", name) }

// shared wraps the in-process connection so that one service can close it without affecting the others. Take
// and Cancel pass the proxy's calls to the node one at a time instead of in batches.
type shared struct {
	*inprocess.Conn
	node *consensus.Node
}

func (s shared) Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64) {
	return s.node.Take(call, answer)
}

func (s shared) Cancel(id uint64) { s.node.Cancel(id) }

// Close does nothing. The process closes the in-process connection at shutdown.
func (shared) Close() error { return nil }

// dial connects to this process's services through the in-process connection, and to all others over the network.
func (a *assembly) dial(address string) (cluster.Conn, error) {
	if slices.Contains(a.node.PeerAddresses(), address) {
		return shared{a.inProcess, a.node}, nil
	}
	node := a.settings.node
	model := timing.OfMilliseconds(node.HeartbeatMs, node.ElectionMs)
	return a.Network.DialWithProof(grpcclient.Config{Payloads: a.buffers, Timing: model}, address)
}

// starting reports whether the proxy still refuses clients. The node calls it only once all parts are built.
func (a *assembly) starting() bool {
	select {
	case <-a.proxy.Ready():
		return false
	default:
		return true
	}
}

// announceReady logs and calls a.ready once every service is ready.
func (a *assembly) announceReady(ctx context.Context) error {
	select {
	case <-a.proxy.Ready():
	case <-ctx.Done():
		return nil
	}
	for !a.node.Listed() || !a.hub.Following() || !a.lease.Serving() {
		if err := clock.Pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	urls := a.settings.proxy.AdvertiseClientURLs
	// Test harnesses wait for etcd's message, or for its status.
	component(a.Logger, proxy.Program).Info("ready to serve client requests",
		"urls", urls.String(), "address", strings.Join(a.bound, ","), "status", "SERVING")
	a.ready(ctx, a.Process, urls)
	return nil
}
