package app

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/intake"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/locks"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/rights"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/spread"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
	"github.com/holdfastdb/holdfast/proxy/internal/fetch"
	"github.com/holdfastdb/holdfast/proxy/internal/lease"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/report/overview"
	"github.com/holdfastdb/holdfast/proxy/internal/report/spans"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/proxy/internal/web/apiclient"
	"github.com/holdfastdb/holdfast/proxy/internal/web/gateway"
	"github.com/holdfastdb/holdfast/proxy/internal/web/httpapi"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rollback"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// Dependencies holds the resources that the enclosing process supplies to a proxy.
type Dependencies struct {
	Logger *slog.Logger
	// Tracers provides the tracer. If it is nil or the API's no-op provider, tracing is disabled
	// and has no overhead.
	Tracers trace.TracerProvider
	// Metrics registers the proxy's metrics. MetricsHandler, if not nil, is served at /metrics on
	// the client port.
	Metrics        prometheus.Registerer
	MetricsHandler http.Handler
	// ClientListeners accept client connections. If nil, the proxy binds Config.ListenClientURLs.
	ClientListeners []net.Listener
	// Network listens, serves and dials; nil uses the defaults, and then Files or ClientListeners must be set.
	Network *network.Network
	// Files binds Config.ListenClientURLs if Network and ClientListeners are nil.
	Files *grpcserver.Files
	// Dial connects to a consensus node, watch-hub or lease-service at a config.DialAddress without
	// blocking. If nil, the proxy dials over the network. For its own addresses, standalone returns
	// in-process connections, whose Close may be a no-op.
	Dial func(address string) (cluster.Conn, error)
	// Buffers receives the buffers of large responses once they are sent. It must be the pool that
	// Dial's connections allocate from. If nil, they are left to the garbage collector.
	Buffers *codec.Pool
	// Memory is the budget of the process. It may be nil.
	Memory *memory.Budget
	// Audit, if not nil, is the audit log for client calls.
	Audit *audit.Log
	// Run identifies this start of the process. If 0, the current time is used.
	Run uint64
}

// Proxy is one proxy. Create it with New.
type Proxy struct {
	config   *Config
	log      *slog.Logger
	pool     *cluster.Pool
	topology *topology.Follower
	calls    *calls.Client
	rights   *rights.Authorizer
	hubs     *fanout.Hubs
	watches  *fanout.Server
	fresh    *freshness.Checker
	leases   *lease.Instances
	edge     *edge.Edge
	gate     *startgate.Gate
	intake   *intake.Intake
	usage    *usage.Server
	prober   *topology.Prober
	metrics  *edge.Metrics
	http     *httpapi.API
	server   *grpcserver.Server
	local    *apiclient.Conn
	ready    chan struct{}
	hasNode  chan struct{} // see awaitNode
	// httpServer is nil unless HTTP has its own URLs.
	httpServer *grpcserver.Server
	console    *grpcserver.Server // nil if it is off
	spreader   *spread.Spreader   // nil if it is off
	// consoleWatches counts the watches of the console, which its statistics omit.
	consoleWatches atomic.Int64
}

// clientWorkers is the number of reusable goroutines that serve calls. More would be slower: gRPC
// uses them in rotation, so their stacks drop out of the CPU caches, and each garbage collection
// shrinks the idle stacks, which the next calls must grow again.
const clientWorkers = 192

// New returns a proxy and binds its client listeners, but starts nothing. Errors are of kind
// failure.Config.
func New(ctx context.Context, config *Config, deps Dependencies) (*Proxy, error) {
	if err := config.Finish(); err != nil {
		return nil, err
	}
	listeners, err := deps.clientListeners(ctx, config)
	if err != nil {
		return nil, err
	}
	deps.Run = cmp.Or(deps.Run, uint64(host.Now().UnixNano()))
	p := &Proxy{config: config, log: deps.Logger, ready: make(chan struct{}), hasNode: make(chan struct{})}
	proxied, err := p.listenProxied(ctx, deps, config.proxyProtocol.clientURLs, config.ListenClientURLs)
	if err != nil {
		return nil, err
	}
	listeners = slices.Concat(listeners, proxied)
	deps.Network.ServesClientsOn(listeners)
	p.wire(deps, listeners) //nolint:contextcheck // each stream has its own context
	sent, received := p.metrics.Bytes()
	codec, requestBytesMax := wire.NewCodec(encoding.GetCodecV2(grpcproto.Name), sent, received), int(config.RequestBytesMax)+requestOverhead
	p.local = apiclient.New(codec, requestBytesMax)
	handler, err := p.serveHTTP(ctx, deps, requestBytesMax)
	if err != nil {
		return nil, err
	}
	if err := p.serveConsole(ctx, deps); err != nil {
		return nil, err
	}
	age := edge.Age{Max: config.ConnectionAgeMax, Grace: config.ConnectionGrace}
	p.server = deps.Network.Serve(grpcserver.Config{
		Logger: deps.Logger, HTTP: handler, HTTPConnContext: gateway.ConnContext(), IgnoreHalfClose: true,
		RecvBytesMax: requestBytesMax, Workers: clientWorkers, GraceMax: config.DrainTimeout, StreamsMax: config.StreamsMax,
		KeepaliveMinTime: config.keepalive.minTime, KeepaliveInterval: config.keepalive.pingInterval(), KeepaliveTimeout: config.keepalive.timeout,
		ClosesWithRequest: clients.ClosesWithRequest,
		Options: []grpc.ServerOption{
			grpc.ForceServerCodecV2(codec),
			grpc.Creds(edge.Connections(grpcserver.Credentials(), deps.Network.ClientCertAuth(), p.gate, age)),
			grpc.MaxSendMsgSize(math.MaxInt32),
			grpc.StaticStreamWindowSize(p.intake.WindowBytes),
		},
	}, listeners...)
	server := intake.Server{ServiceRegistrar: p.server, Intake: p.intake, Codec: codec, RequestBytesMax: requestBytesMax}
	chain := p.edge.Chain(server, p.local)
	p.edge.Register(chain) //nolint:contextcheck // each call has its own context
	locks.Register(chain, locks.API{Conn: p.local, OnBehalf: p.edge.OnBehalf, Admit: p.edge.AwaitJoined})
	statusv1.RegisterClusterServer(chain, &overview.Server{
		Cluster: p.topology.Client, Calls: p.calls, Permit: p.edge.PermitStatus, Separate: config.Own == "",
	})
	statusv1.RegisterBackupsServer(chain, &overview.Backups{Cluster: p.topology.Client, Permit: p.edge.PermitRoot})
	statusv1.RegisterUsageServer(chain, p.usage)
	return p, nil
}

func (d Dependencies) clientListeners(ctx context.Context, config *Config) ([]net.Listener, error) {
	if d.ClientListeners != nil {
		return d.ClientListeners, nil
	}
	return d.listen(ctx, config.ListenClientURLs)
}

func (d Dependencies) listen(ctx context.Context, urls *config.URLs) ([]net.Listener, error) {
	if d.Network != nil {
		return d.Network.Listen(ctx, urls)
	}
	// The address of a URL with TLS keeps its scheme, so it fails here instead of serving plaintext.
	return d.Files.Listen(ctx, urls.DialAddresses()...)
}

// wire creates the components and connects them.
func (p *Proxy) wire(deps Dependencies, listeners []net.Listener) {
	var tracer trace.Tracer
	var written *stage.Timeline
	if _, off := deps.Tracers.(noop.TracerProvider); deps.Tracers != nil && !off {
		tracer = deps.Tracers.Tracer("github.com/holdfastdb/holdfast/proxy")
		written = &stage.Timeline{}
	}
	self := &consensusv1.Announcement{
		Kind: consensusv1.ServiceKind_SERVICE_KIND_PROXY, Name: p.config.Name, Run: deps.Run, Zone: p.config.Zone,
	}
	self.TraceKeys = string(p.config.shownKeys())
	if len(listeners) > 0 {
		self.Address = config.WithHostName(listeners[0].Addr().String())
	}
	p.topology = topology.New(topology.Config{
		Own: p.config.Own, Endpoints: p.config.ConsensusEndpoints, Log: p.log,
		Dial: deps.Dial, Network: deps.Network, Buffers: deps.Buffers,
		Announcement: self, Health: p.status,
		Details: func(report *consensusv1.ServiceHealth) {
			report.Memory = deps.Memory.Report()
			report.Watches = new(uint64(max(0, p.hubs.OpenWatches()-p.consoleWatches.Load())))
			if p.spreader != nil {
				report.MovableStreams = p.spreader.Counts()
			}
		},
	})
	p.pool = p.topology.Pool()
	deps.Metrics.MustRegister(p.topology.CrossZone)
	p.prober = topology.NewProber(p.topology)
	p.topology.SetElection(p.config.election())
	p.gate = startgate.New(p.topology)
	p.calls = calls.New(calls.Config{
		Name: p.config.Name, Pool: p.pool, Topology: p.topology, Limits: batch.DefaultLimits(), Memory: deps.Memory,
	})
	p.rights = rights.New(p.calls, p.topology)
	p.metrics = edge.NewMetrics(deps.Metrics, p.config.Metrics.String() == "extensive")
	p.hubs = fanout.NewHubs(fanout.HubsConfig{
		Name: p.config.Name, Pool: p.pool, Topology: p.topology, Memory: deps.Memory, Log: p.log,
		Metrics: deps.Metrics, Written: written,
	})
	p.fresh = freshness.New(freshness.Config{Hubs: p.hubs, Topology: p.topology, Calls: p.calls, Log: p.log})
	p.http = httpapi.New(httpapi.Config{Calls: p.calls, Topology: p.topology, Prober: p.prober, Freshness: p.fresh, Metrics: deps.Metrics})
	limits := watch.DefaultLimits()
	limits.BufferBytes = int(p.config.WatchBufferBytes)
	limits.FragmentBytes = int(p.config.RequestBytesMax) + requestOverhead
	p.leases = lease.NewInstances(p.pool, p.topology, batch.DefaultLimits())
	removal := cmp.Or(p.config.RemovalTime, lease.RemovalTimeDefault)
	recorder := usage.NewRecorder(int(p.config.PrefixDepth), time.Now())
	writes, responses := deps.Memory.Queue("writes", edge.WriteCapacity), fetch.NewBudget(deps.Memory, deps.Buffers)
	events := fanout.NewMemory(deps.Memory, responses.Tracker)
	deps.Metrics.MustRegister(append(responses.Collectors(), writes, events.Live, events.FirstTurns, events.CatchUp, events.Large)...)
	roots, _ := deps.Tracers.(edge.RootSampler)
	others, _ := deps.Tracers.(spans.OtherTracers)
	slowAfter := cmp.Or(p.config.SlowRequest, slowRequestDefault)
	movableWatches, movableKeepAlives := p.wireSpreader(deps.Run)
	p.watches = fanout.NewServer(fanout.Config{
		Hubs: p.hubs, Limits: limits, Memory: events, Known: p.knownBarrier,
		Nearest: fanout.NewBarriers(p.nearestBarrier), Quorum: fanout.NewBarriers(p.quorumBarrier),
		NotifyInterval: p.config.WatchNotifyInterval, Tracer: tracer, Log: p.log, Opened: movableWatches,
		Denied: func(ctx context.Context, denial watch.Denial) { p.edge.AuditWatch(ctx, denial) },
	})
	p.edge = edge.New(edge.Config{
		Writes: writes, Fetcher: fetch.New(fetch.Config{
			Calls: p.calls, Topology: p.topology, Responses: responses, Shared: p.metrics.SharedReads,
			ClientOf: func(ctx context.Context) memory.Client { return p.edge.ClientOf(ctx) },
		}),
		Gate: p.gate, Audit: deps.Audit, Usage: recorder, Forwarders: p.config.forwarders, Stream: movableKeepAlives,
		Calls: p.calls, Rights: p.rights, Slow: logging.NewSlowLog(p.log, "slow request", slowAfter),
		SlowAfter: slowAfter, Name: p.config.Name, TraceKeys: spans.Keys{Keys: p.config.shownKeys()},
		Roots: roots, Others: others, Written: written,
		Watches:  p.watches,
		Leases:   lease.NewService(p.leases, p.topology, p.calls, p.rights, removal, p.log),
		Topology: p.topology, Freshness: p.fresh, Metrics: p.metrics, Tracer: tracer, Buffers: deps.Buffers,
	})
	events.ClientOf = p.edge.ClientOf
	events.ConnOf = edge.ReaderOf
	p.intake = intake.New(deps.Memory, p.edge.ClientOf)
	deps.Metrics.MustRegister(p.intake.Queue)
	p.usage = &usage.Server{
		Recorder: recorder, Watches: p.edge, Cluster: p.topology.Client,
		Name: p.config.Name, RunID: deps.Run, Permit: p.edge.PermitRoot,
	}
}

// status returns the lag and the problem that the proxy announces.
func (p *Proxy) status() (lag uint64, problem error) {
	state, _ := p.topology.State()
	condition, _ := p.fresh.Condition()
	switch unreachable := p.prober.Err(); {
	case p.http.Draining():
		problem = errors.New("shutting down")
	case state.Conflict() != nil:
		problem = state.Conflict()
	case state.Leader == 0:
		problem = cluster.WithCauses(errors.New("RAFT NO LEADER"), &consensusv1.Causes{NoLeader: true})
	case state.LeaderErr() != nil:
		problem = cluster.WithCauses(state.LeaderErr(), &consensusv1.Causes{CutOff: true})
	case unreachable != nil:
		problem = unreachable
	case condition != freshness.Current:
		noHub := condition == freshness.NoHub
		problem = cluster.WithCauses(errors.New(condition.String()), &consensusv1.Causes{NoHub: noHub, CutOff: !noHub})
	}
	return p.hubs.LastLag(), problem
}

// HTTP returns a handler for /health, /livez, /readyz, /version and /metrics, for use on a separate
// port.
func (p *Proxy) HTTP(metrics http.Handler) http.Handler {
	return telemetry.WithProfiles(p.config.Profiles, p.http.Handler(metrics))
}

// Ready returns a channel that is closed when the proxy first reaches a leader and can serve client
// requests.
func (p *Proxy) Ready() <-chan struct{} { return p.ready }

// Parts returns the proxy's components in start order. They stop in reverse order, the client
// server first.
func (p *Proxy) Parts() []lifecycle.Part {
	endless := func(run func(context.Context)) func(context.Context) error {
		return func(ctx context.Context) error { run(ctx); return nil }
	}
	closing := func(stop func()) func(context.Context) error {
		return func(context.Context) error { stop(); return nil }
	}
	rollbacks := rollback.Detector{Cluster: p.topology.Client, Own: p.config.Own, Seen: p.topology.Position}
	parts := append([]lifecycle.Part{{Name: "proxy connections", Stop: closing(p.pool.Close)}}, p.topology.Parts()...)
	parts = append(parts, []lifecycle.Part{
		{Name: "proxy prober", Run: endless(p.prober.Run)},
		{Name: "proxy rollback check", Run: rollbacks.Run},
		{Name: "proxy calls", Stop: closing(p.calls.Close)},
		{Name: "proxy permissions", Run: endless(p.rights.Run)},
		{Name: "proxy watch-hubs", Run: endless(p.hubs.Run)},
		{Name: "proxy watch freshness", Run: endless(p.fresh.Run)},
		{Name: "proxy watch fence", Run: endless(p.endFencedWatches)},
		{Name: "proxy lease-services", Run: endless(p.leases.Run), Stop: closing(p.leases.Close)},
		{Name: "proxy load reports", Run: endless(p.usage.Run)},
		{Name: "proxy PROXY protocol ports", Run: endless(p.awaitNode)},
		{Name: "proxy readiness", Run: endless(p.readiness)},
		{Name: "proxy in-process clients", Stop: closing(p.local.Close)},
	}...)
	if p.spreader != nil {
		parts = append(parts, lifecycle.Part{Name: "proxy stream spreading", Run: endless(p.spreader.Run)})
	}
	if p.httpServer != nil {
		parts = append(parts, p.httpServer.Part("proxy HTTP clients"))
	}
	if p.console != nil {
		parts = append(parts, p.console.Part("proxy console"))
	}
	return append(parts, p.clients())
}

// clients returns the client server, which drains when it stops. First the health checks fail, and
// nothing else changes for Config.DrainDelay. Then clients are asked to reconnect elsewhere, and
// calls in progress have Config.DrainTimeout to finish.
func (p *Proxy) clients() lifecycle.Part {
	part := p.server.Part("proxy clients")
	stop := part.Stop
	part.Stop = func(ctx context.Context) error {
		p.http.Drain()
		p.server.SetServing(false)
		_ = clock.Pause(ctx, p.config.DrainDelay) // stop runs even if ctx has ended
		return stop(ctx)
	}
	return part
}

// readiness updates the gRPC health service and etcd_server_has_leader, and signals once that the proxy is
// ready. Both report whether clients get writes, reads and watches, so that a load balancer moves them to an
// endpoint where they do. The exception is a member without a quorum, which stays SERVING as in etcd.
// Otherwise a probe would kill it, or clients would abandon its serializable reads and watches.
func (p *Proxy) readiness(ctx context.Context) {
	for announced := false; ; {
		table, changed := p.topology.Changed()
		condition, judged := p.fresh.Health()
		state, _ := p.topology.State()
		serving := table.ReachesLeader() && state.Conflict() == nil && (announced || joined(state, p.config.Own))
		if serving || p.config.Own == "" && len(state.Reports) > 0 { // a separate proxy needs only to reach a node
			p.gate.Open()
		} else {
			p.gate.Observe()
		}
		healthy := serving && condition == freshness.Current
		member := announced && p.config.Own != "" && (condition == freshness.Current || condition == freshness.NoQuorum)
		p.server.SetServing((healthy || member) && !p.http.Draining())
		p.metrics.SetHasLeader(healthy)
		if serving && !announced {
			announced = true
			p.logConsole()
			close(p.ready)
			if p.config.Own == "" { // a standalone process logs this once all its services are ready
				p.log.Info("ready to serve client requests", "urls", strings.Join(p.config.AdvertiseClientURLs.Strings(), ","))
			}
		}
		select {
		case <-changed:
		case <-judged:
		case <-ctx.Done():
			return
		}
	}
}
