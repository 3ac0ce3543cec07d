package server

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	"github.com/holdfastdb/holdfast/lease-service/internal/nodeclient"
	"github.com/holdfastdb/holdfast/lease-service/internal/sequencer"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/feed"
	"github.com/holdfastdb/holdfast/services/memory"
)

// Config holds the dependencies of a Service.
type Config struct {
	// Instance identifies this process in the lease-service membership.
	Instance *feedv1.Instance
	// Address returns the current address for proxies. An empty result is ignored.
	Address func() string
	Nodes   *nodeclient.Client
	// Bus carries the feed and the lease events. If it is nil, the service uses direct streams and
	// publishes no events.
	Bus   bus.Bus
	Clock clock.Clock
	// Drift limits the difference between clock rates.
	Drift   assignment.Drift
	Logger  *slog.Logger
	Tracer  trace.Tracer
	Metrics *Metrics
	// Memory is the budget of the process. It may be nil.
	Memory *memory.Budget
}

// Service implements the Keeper gRPC service. Create one with New.
type Service struct {
	leasev1.UnimplementedKeeperServer
	cfg Config

	mu       sync.Mutex
	core     *decider.Core
	follower sequencer.Follower
	contact  assignment.Contact
	// behind is set while known lease changes are missing. owed is then the lease sequence that the follower
	// has been trying to reach since behindSince.
	behind      bool
	behindSince time.Duration
	owed        uint64
	// revision is the highest head revision seen on the feed.
	revision int64
	// parked holds requests that wait for a state change, and existenceChecks those that wait for a
	// linearizable read. Each holds up to waitingMax.
	parked, existenceChecks []*question
	waitingMax              int
	// checking holds the requests whose read is in flight.
	checking []*question
	// streams holds the open KeepAlives streams.
	streams map[*stream]struct{}
	// revisited is the epoch in which the parked requests were last reconsidered.
	revisited uint64
	// announced is the number of the last lease event.
	announced uint64
	// These mark calls in flight: ExpireLeases, the read that ends renewal blocks, and the
	// CheckpointLeases calls that clear and record checkpoints.
	deciding, settling, clearing, recording bool
	pacing                                  pace
	expiries                                expiryTracer
	// asleep is set while the ticks have stopped.
	asleep bool

	// learner is set while the instance stays passive because the member in its process is a learner.
	learner atomic.Bool
	left    atomic.Bool
	served  bool

	feed      *feed.Follower
	consensus consensusClient
	inbound   inbound
	usage     usage
	// loaded is closed once the lease table has been read.
	loaded  chan struct{}
	work    sync.WaitGroup
	beatNow chan struct{}
	tickNow chan struct{}
	readNow chan struct{}
	fixNow  chan struct{}
}

// New returns a Service that is not running yet.
func New(cfg Config) *Service {
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	s := &Service{
		cfg: cfg, core: decider.New(cfg.Instance, checkpointEvery, cfg.Drift), pacing: pace{leases: decisionLeast},
		consensus: consensusClient{nodes: cfg.Nodes, instance: cfg.Instance, address: cfg.Address, clock: cfg.Clock},
		loaded:    make(chan struct{}), beatNow: signal(), tickNow: signal(), readNow: signal(), fixNow: signal(),
		waitingMax: cfg.Memory.Scale(waitingMax), streams: map[*stream]struct{}{},
		expiries: newExpiryTracer(cfg.Tracer),
	}
	s.feed = s.newFeed()
	s.inbound.log, s.inbound.address = cfg.Logger, s.consensus.advertised
	s.usage.track(cfg.Memory)
	cfg.Metrics.observe(s)
	return s
}

// Parts returns the service's components in start order.
func (s *Service) Parts() []lifecycle.Part {
	return []lifecycle.Part{
		{Name: "lease feed", Run: s.runFeed},
		{Name: "lease table", Run: s.runRepairs},
		{Name: "lease existence checks", Run: s.runExistenceChecks},
		{Name: "lease expiry", Run: s.runTicks},
		{Name: "forwarded lease requests", Run: s.runAccepts},
		{Name: "heartbeats", Run: s.runMembership, Stop: s.leave},
	}
}

// Serving reports whether the instance is in the lease-service membership and may acknowledge keepalives,
// or has a confirmed heartbeat and is passive (owns no leases) although nothing is wrong with it,
// because it belongs to a learner or is far from the leader.
func (s *Service) Serving() bool {
	now := s.cfg.Clock.Now()
	spare := s.learner.Load() || s.inbound.check(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Serving(now) || spare && s.core.Holds(now)
}

// Unreachable returns an error while proxies reach this instance only through the consensus nodes.
func (s *Service) Unreachable() error {
	if s.inbound.check(s.cfg.Clock.Now()) {
		return nil
	}
	err := fmt.Errorf("%s at %s: %s", unreachableProblem, s.consensus.advertised(), unreachableRemedy)
	return cluster.WithCauses(err, &consensusv1.Causes{Relayed: true})
}

// Lag returns how many lease changes are known to exist and have not been applied here.
func (s *Service) Lag() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	position, _ := s.follower.Position()
	return max(s.follower.Head(), position) - position
}

// LeaseMembership returns the newest known lease-service membership, or nil. The caller must not modify it.
func (s *Service) LeaseMembership() *feedv1.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.LeaseMembership()
}

// changedLocked retries the waiting keepalives after a state change. While this instance may not acknowledge
// keepalives, only a membership change can answer them, and thousands may be waiting, so it then retries them
// only if the epoch has changed and otherwise leaves them to the next tick. The caller holds the lock.
func (s *Service) changedLocked() {
	now := s.cfg.Clock.Now()
	if s.core.Known() > 0 {
		s.wakeLocked()
	}
	s.existenceChecks = s.parkGrantedLocked(s.existenceChecks)
	s.checking = s.parkGrantedLocked(s.checking)
	if s.core.Current(now) || s.core.Epoch() != s.revisited {
		s.revisitLocked()
	}
	if serving := s.core.Serving(now); serving != s.served {
		s.served = serving
		s.cfg.Logger.Debug("permission to acknowledge keepalives changed", "held", serving, "epoch", s.core.Epoch(), "owned", s.core.Owned())
	}
}

// wait returns the current length of a wait for another process.
func (s *Service) wait(w timing.Wait) time.Duration { return s.cfg.Nodes.Timing().Of(w) }

// pause waits for d or until the context ends.
func (s *Service) pause(ctx context.Context, d time.Duration) {
	timer := s.cfg.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
}
