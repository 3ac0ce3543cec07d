package app

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	"github.com/holdfastdb/holdfast/lease-service/internal/server"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/rollback"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// Dependencies are the resources that the process provides to an instance.
type Dependencies struct {
	Logger *slog.Logger
	// Tracers provides the tracer; nil disables tracing.
	Tracers trace.TracerProvider
	// Metrics registers the metrics; nil leaves them unexported.
	Metrics prometheus.Registerer
	// Bus carries the feed and the lease events. If it is nil, the instance uses direct streams and
	// publishes no events. The instance does not close it.
	Bus bus.Bus
	// Dial connects to a consensus node or another instance at a config.DialAddress without blocking;
	// nil dials over the network. For its own address, standalone returns an in-process connection
	// whose Close may do nothing.
	Dial func(address string) (cluster.Conn, error)
	// Network dials if Dial is nil; nil uses the defaults.
	Network *network.Network
	// Memory is the budget of the process. It may be nil.
	Memory *memory.Budget
	// Address returns the config.DialAddress at which proxies currently reach the instance; nil uses
	// the configured one.
	Address func() string
	// Own is the address of the node in this process, whose generation the instance follows, or empty.
	Own string
	// Clock is the clock of all deadlines; nil is the time since boot.
	Clock clock.Clock
	// Incarnation must be unique among all process starts of an instance with this name; 0 uses the current
	// time. If it is not larger than the previous process's, the consensus tier waits until that process is
	// known to be gone.
	Incarnation uint64
}

// Instance is one lease-service. Create one with New.
type Instance struct {
	config    *Config
	nodes     *nodeclient.Client
	service   *server.Service
	rollbacks *rollback.Detector
}

// New returns an instance that is not running or listening yet. Errors are of kind failure.Config.
func New(config *Config, deps Dependencies) (*Instance, error) {
	if err := config.Finish(); err != nil {
		return nil, err
	}
	if deps.Clock == nil {
		deps.Clock = clock.Boottime{}
	}
	if deps.Tracers == nil {
		deps.Tracers = noop.NewTracerProvider()
	}
	deps.Incarnation = cmp.Or(deps.Incarnation, uint64(host.Now().UnixNano()))
	if deps.Address == nil {
		deps.Address = config.address
	}
	i := &Instance{config: config}
	i.nodes = nodeclient.New(cluster.Config{
		Endpoints: config.ConsensusEndpoints, Own: deps.Own, Dial: deps.Dial, Network: deps.Network, Log: deps.Logger,
		Health: func() (uint64, error) { return i.service.Lag(), cmp.Or(i.check(), i.service.Unreachable()) },
		Details: func(report *consensusv1.ServiceHealth) {
			report.Bus, report.Memory = i.service.BusLink(), deps.Memory.Report()
		},
		Announcement: &consensusv1.Announcement{
			Kind: consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE,
			Name: config.Name, Run: deps.Incarnation, Address: config.address(), Zone: config.Zone,
			OtherAddresses: config.AdvertisePeerURLs.DialAddresses()[1:],
		},
	})
	i.service = server.New(server.Config{
		Instance: &feedv1.Instance{Name: config.Name, Incarnation: deps.Incarnation, Address: config.address()},
		Address:  deps.Address,
		Nodes:    i.nodes, Bus: deps.Bus, Clock: deps.Clock, Logger: deps.Logger,
		Drift:   assignment.Drift(config.DriftPercent),
		Tracer:  deps.Tracers.Tracer("github.com/holdfastdb/holdfast/lease-service"),
		Metrics: server.NewMetrics(deps.Metrics), Memory: deps.Memory,
	})
	i.rollbacks = &rollback.Detector{Cluster: i.nodes.Client, Own: deps.Own, Seen: i.service.Seen}
	return i, nil
}

// Register registers the instance's gRPC service on a network or in-process server, which must be
// reachable at the advertised address.
func (i *Instance) Register(registrar grpc.ServiceRegistrar) {
	leasev1.RegisterKeeperServer(registrar, i.service)
}

// Parts returns the instance's components in start order. serving are the optional parts that run the server
// passed to Register. They start before the instance joins the lease-service membership and stop after it has
// given up its leases.
func (i *Instance) Parts(serving ...lifecycle.Part) []lifecycle.Part {
	check := []lifecycle.Part{{Name: "rollback check", Run: i.rollbacks.Run}}
	return slices.Concat(i.nodes.Parts(), check, serving, i.service.Parts())
}

// Close closes the connections. Call it after the Parts have ended.
func (i *Instance) Close() { i.nodes.Pool().Close() }

// Serving reports whether the instance is in the lease-service membership and may acknowledge keepalives,
// or leaves that to the others because it is far from the leader, or the member in its process is a learner or degraded.
func (i *Instance) Serving() bool { return i.service.Serving() || i.nodes.Degraded() }

// HTTP returns the handler for /health and /metrics. /health returns 200 while the instance is
// Serving.
func (i *Instance) HTTP(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	if metrics != nil {
		mux.Handle("GET /metrics", metrics)
	}
	mux.Handle("GET /health", health.Handler(i.check))
	return telemetry.WithProfiles(i.config.Profiles, mux)
}

// check returns why the instance is not Serving, or nil if it is.
func (i *Instance) check() error {
	if i.Serving() {
		return nil
	}
	state, _ := i.nodes.State()
	if err := state.Err(); err != nil {
		return err
	}
	if state.Leader == 0 {
		return errors.New("RAFT NO LEADER")
	}
	return cmp.Or(state.LeaderErr(), i.service.Unreachable(), errors.New("not serving keepalives: this instance is not in the lease-service membership, or the leader has not confirmed a recent heartbeat; if this persists, check the connection to the leader"))
}
