package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process/health"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/engine"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/source"
)

// Dependencies holds the resources that the enclosing process supplies to a hub.
type Dependencies struct {
	Logger *slog.Logger
	// Tracers provides the tracer. If nil, tracing is disabled and has no overhead.
	Tracers trace.TracerProvider
	// Metrics registers the hub's metrics. If nil, they are not exported.
	Metrics prometheus.Registerer
	// Bus carries the change feed. If nil, the hub reads the feed from a node's stream.
	Bus bus.Bus
	// Dial connects to a consensus node at a config.DialAddress without blocking. If nil, the hub
	// dials over the network. For its own address, standalone returns a direct binding, whose Close
	// may be a no-op.
	Dial func(address string) (cluster.Conn, error)
	// Network dials if Dial is nil; nil uses the defaults.
	Network *network.Network
	// Memory is the budget of the process. It may be nil.
	Memory *memory.Budget
	// Prefer is the address of the node to ask first for missed changes. If empty, any node is
	// used.
	Prefer string
	// Own is the address of the node in this process, whose history the hub follows, or empty.
	Own string
	// Run distinguishes this start of the process from earlier ones with the same name. If 0, the current
	// time is used.
	Run uint64
}

// Hub is one watch-hub. Create it with New.
type Hub struct {
	config  *Config
	deps    Dependencies
	cluster *cluster.Client
	engine  *engine.Engine
}

// New returns a hub. It opens no listeners and starts nothing. Errors are of kind failure.Config.
func New(config *Config, deps Dependencies) (*Hub, error) {
	if err := config.Finish(); err != nil {
		return nil, err
	}
	deps.Run = cmp.Or(deps.Run, uint64(host.Now().UnixNano()))
	h := &Hub{config: config, deps: deps}
	nodes := cluster.Config{
		Endpoints: config.ConsensusEndpoints, Own: deps.Own, Network: deps.Network, Health: h.status, Log: deps.Logger,
		Details: func(report *consensusv1.ServiceHealth) {
			report.Bus, report.Memory = h.engine.BusLink(), deps.Memory.Report()
		},
		Announcement: &consensusv1.Announcement{
			Kind: consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB, Name: config.Name, Run: deps.Run, Address: config.Address, Zone: config.Zone,
			OtherAddresses: slices.DeleteFunc(config.AdvertisePeerURLs.DialAddresses(), func(a string) bool { return a == config.Address }),
		},
	}
	nodes.Dial = deps.Dial
	h.cluster = cluster.New(nodes)
	var tracer trace.Tracer
	if deps.Tracers != nil {
		tracer = deps.Tracers.Tracer("github.com/holdfastdb/holdfast/watch-hub")
	}
	windowBytes := int(config.WatchBufferBytes)
	if windowBytes == defaultWatchBuffer {
		windowBytes = max(deps.Memory.Scale(windowBytes), WatchBufferBytesMin)
	}
	h.engine = engine.New(engine.Config{
		Name: config.Name, WindowBytes: windowBytes, Limits: hub.DefaultLimits(), Egress: egress.DefaultLimits(), Memory: deps.Memory,
		Bus: deps.Bus, Nodes: source.NewNodes(h.cluster, h.connect, deps.Prefer), Own: deps.Own, Topology: h.cluster,
		Metrics: engine.NewMetrics(deps.Metrics), Tracer: tracer, Log: deps.Logger,
	})
	return h, nil
}

// connect returns the connection to a node. It does not reopen one to a member that has been removed
// since the caller read the member list.
func (h *Hub) connect(address string) (grpc.ClientConnInterface, error) {
	state, _ := h.cluster.State()
	if !slices.ContainsFunc(state.Endpoints, func(e cluster.Endpoint) bool { return e.Address == address }) {
		return nil, fmt.Errorf("%s is no longer a member", address)
	}
	return h.cluster.Pool().Get(address)
}

// Register adds the hub's service to a server or direct binding before that starts serving. It may
// be called for several registrars.
func (h *Hub) Register(registrar grpc.ServiceRegistrar) {
	watchv1.RegisterHubServer(registrar, h.engine)
}

// Following reports whether the hub has started to follow a cluster's change feed.
func (h *Hub) Following() bool { return h.engine.Following() }

// Parts returns the hub's components in start order. They stop in reverse order.
func (h *Hub) Parts() []lifecycle.Part {
	parts := []lifecycle.Part{
		{Name: "watch-hub connections", Stop: func(context.Context) error { h.cluster.Pool().Close(); return nil }},
	}
	parts = append(parts, h.cluster.Parts()...)
	return append(parts, lifecycle.Part{Name: "watch-hub", Run: h.engine.Run, Stop: h.leave})
}

// leaveMax limits how long a stopping hub waits for its proxies to move to another hub. If there is
// no other hub, they never move.
const leaveMax = time.Second

// leave announces that the hub is draining and waits briefly for proxies to move.
func (h *Hub) leave(ctx context.Context) error {
	h.cluster.Drain()
	ctx, cancel := context.WithTimeout(ctx, leaveMax)
	defer cancel()
	h.engine.Drain(ctx)
	return nil
}

// HTTP serves /metrics and /health. A hub is healthy while it reaches a consensus node and follows the changes.
func (h *Hub) HTTP(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.Handle("GET /health", health.Handler(h.check))
	return telemetry.WithProfiles(h.config.Profiles, mux)
}

// check returns why /health fails, or nil.
func (h *Hub) check() error {
	state, _ := h.cluster.State()
	if err := state.Err(); err != nil || h.Following() {
		return err
	}
	return errors.New("not following the change feed yet")
}

// status returns the health that the hub reports to the consensus nodes: the number of known revisions that
// it has not matched yet, and why it is unhealthy, or nil.
func (h *Hub) status() (lag uint64, problem error) {
	lag, unhealthy := h.engine.Lag()
	if problem = h.check(); problem == nil && unhealthy {
		problem = errors.New("the watch-hub lags behind the cluster's changes, or no up-to-date consensus node is reachable")
	}
	return lag, problem
}
