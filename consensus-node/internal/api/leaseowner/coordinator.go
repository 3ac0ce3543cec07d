// Package leaseowner serves the lease-service instances, which own the leases' timers. It confirms their
// heartbeats, removes silent instances from the lease-service membership (the view), proposes the expiries
// and checkpoints that they decide on, lets them read the lease table, and forwards the requests of proxies
// that cannot dial them.
package leaseowner

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Connections knows which instances are connected to this node. discovery.Registry implements it.
type Connections interface {
	// Disconnected returns how long ago an instance lost its connection, and false if it is not known to have.
	Disconnected(instance *feedv1.Instance) (ago time.Duration, ok bool)
}

// Coordinator implements the calls of the Consensus service that lease-services make.
type Coordinator struct {
	backend     *backend.Backend
	tracker     *tracker
	silence     func(ctx context.Context, member, term uint64) (time.Duration, error)
	connections Connections
}

// New returns a Coordinator. silence asks a member how long ago it last received a heartbeat from a leader of
// a term below the given one, or was such a leader itself.
func New(
	b *backend.Backend, silence func(ctx context.Context, member, term uint64) (time.Duration, error),
	connections Connections,
) *Coordinator {
	return &Coordinator{
		backend: b, tracker: newTracker(clock.Boottime{}.Now, b.Limits.Timing),
		silence: silence, connections: connections,
	}
}

const (
	// checkEvery is the interval at which RunLeases looks for silent instances and dates the lease changes.
	checkEvery = liveness.Margin / 2
	// idleCheckEvery replaces it while there is no lease and no instance can time out before the next check.
	idleCheckEvery = liveness.Removal / 2
)

// RunLeases tracks this node's leadership and, while it leads, proposes the changes of the lease-service
// membership that are due. It runs until ctx ends.
func (c *Coordinator) RunLeases(ctx context.Context) error {
	timer := clock.Boottime{}.NewTimer(checkEvery)
	defer timer.Stop()
	runner := &termRunner{}
	defer runner.end()
	for {
		_, changed := c.backend.Raft.Leadership()
		term := c.backend.LedTerm()
		c.tracker.observeCurrent(c.backend.Node, c.backend.Raft.Status().Leader != 0)
		runner.follow(ctx, term, c.inherit)
		var err error
		if term != 0 {
			err = c.changeMembership(ctx, term) // the next check retries
		} else {
			c.tracker.at(0, func(*liveness.Detector, time.Duration) {})
		}
		every := checkEvery
		if err == nil && c.idle(term) {
			every = idleCheckEvery
		}
		timer.Reset(clock.Next(every))
		select {
		case <-timer.C():
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// idle reports whether the next check can wait for idleCheckEvery. term is 0 if this node does not lead.
func (c *Coordinator) idle(term uint64) (idle bool) {
	state := c.backend.Node.State()
	if state == nil || state.Leases.Len() > 0 {
		return false
	}
	if term == 0 {
		return true
	}
	c.tracker.at(term, func(detector *liveness.Detector, now time.Duration) {
		idle = detector.Lasts(now+idleCheckEvery, state.Leases.Cluster())
	})
	return idle
}

// termRunner runs a function once per term in which this node leads, and cancels it when that ends.
type termRunner struct {
	term    uint64
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (r *termRunner) follow(ctx context.Context, term uint64, work func(ctx context.Context, term uint64)) {
	if term == r.term {
		return
	}
	r.end()
	if r.term = term; term != 0 {
		ctx, r.cancel = context.WithCancel(ctx)
		r.running.Go(func() { work(ctx, term) })
	}
}

func (r *termRunner) end() {
	if r.cancel != nil {
		r.cancel()
	}
	r.running.Wait()
}

// inherit determines the last time at which an earlier leader could have confirmed a lease-service heartbeat,
// and passes it to the failure detector. If that fails, the detector uses the start of this leadership.
func (c *Coordinator) inherit(ctx context.Context, term uint64) {
	at, err := c.backend.Raft.Inherited(ctx, term, c.silence)
	if err != nil {
		if ctx.Err() == nil {
			c.backend.Logger.Debug("failed to determine when earlier leaders last confirmed a heartbeat", "term", term, "error", err)
		}
		return
	}
	c.tracker.at(term, func(detector *liveness.Detector, _ time.Duration) { detector.Inherit(at) })
}

// changeMembership proposes the change of the lease-service membership that is due in term, if any, and waits for
// its outcome. If the proposal is lost, a later call decides again. An error means that a change may still be
// in flight, so no heartbeat may be confirmed: the change could remove the sender for its earlier silence,
// and other instances would take over its leases as if it had renewed none since.
func (c *Coordinator) changeMembership(ctx context.Context, term uint64) error {
	bounded, cancel := context.WithTimeout(ctx, c.backend.Limits.RequestTimeout)
	defer cancel()
	select {
	case c.tracker.changing <- struct{}{}:
	case <-bounded.Done():
		return bounded.Err()
	}
	view, err := c.backend.Node.Current()
	if err != nil {
		<-c.tracker.changing
		return err
	}
	cluster := view.Leases.Cluster()
	view.Release()
	c.checkConnections(term, cluster)
	change := c.tracker.due(term, cluster)
	if change == nil {
		<-c.tracker.changing
		return nil
	}
	ended := make(chan error, 1)
	c.backend.Packer.Submit(propose.Write{
		Command: &journalv1.Command{Command: &journalv1.Command_ViewChange{ViewChange: change}},
		// The change is valid only in this term: another leader may since have confirmed a heartbeat of an
		// instance that the change removes.
		Term: term,
		Done: func(outcome propose.Outcome) {
			logFailure(c.backend.Logger, change, outcome.Err)
			ended <- c.tracker.ended(term, change, outcome)
			<-c.tracker.changing
		},
	})
	select {
	case err := <-ended:
		return err
	case <-bounded.Done():
		return bounded.Err()
	}
}

// checkConnections reports to the failure detector which instances of view are disconnected from this node.
func (c *Coordinator) checkConnections(term uint64, view *feedv1.View) {
	c.tracker.at(term, func(detector *liveness.Detector, now time.Duration) {
		for _, instance := range view.GetInstances() {
			if ago, ok := c.connections.Disconnected(instance); ok {
				detector.Disconnected(instance, now-ago)
			} else {
				detector.Connected(instance)
			}
		}
	})
}

// logFailure warns if a change of the lease-service membership has failed. lease.ErrEpoch is no fault: the start of
// a generation and a migration also advance the epoch, and the next call of changeMembership decides again.
func logFailure(logger *slog.Logger, change *journalv1.ViewChange, err error) {
	if err != nil && !errors.Is(err, lease.ErrEpoch) {
		logger.Warn("failed to change the lease-service membership", "epoch", change.GetFromEpoch(), "error", err)
	}
}

// confirmTimeout is how long a confirmed heartbeat keeps an instance in service. A later confirmation is useless.
const confirmTimeout = 2 * timing.T

// LeaseHeartbeat confirms the heartbeat of a lease-service instance. It does so only after a read index round
// that began after the heartbeat arrived, and only if this node led throughout, so that the next decision
// about removing the instance takes the heartbeat into account.
func (c *Coordinator) LeaseHeartbeat(
	ctx context.Context, request *consensusv1.LeaseHeartbeatRequest,
) (*consensusv1.LeaseHeartbeatResponse, error) {
	instance, arrived := request.GetInstance(), c.tracker.now()
	if !lease.Named(instance) {
		return nil, lease.ErrInstances
	}
	term := c.backend.LedTerm()
	if term == 0 {
		return nil, c.backend.NotLeader()
	}
	c.tracker.at(term, func(detector *liveness.Detector, now time.Duration) {
		detector.Heartbeat(now, instance, request.GetLeave())
		if request.Reachable != nil {
			detector.Reached(instance, request.GetReachable())
		}
		if request.RoundTripUs != nil {
			detector.Measured(instance, time.Duration(request.GetRoundTripUs())*time.Microsecond)
		}
	})
	bounded, cancel := c.backend.Within(ctx, confirmTimeout)
	defer cancel()
	if err := c.changeMembership(bounded, term); err != nil {
		return nil, c.backend.MapError(ctx, "LeaseHeartbeat", err)
	}
	view, err := c.backend.Linearize(bounded, request.GetPeriodic())
	if err != nil {
		return nil, c.backend.MapError(ctx, "LeaseHeartbeat", err)
	}
	defer view.Release()
	if c.backend.LedTerm() != term {
		return nil, c.backend.NotLeader()
	}
	c.tracker.observe(view.Leases, true)
	member := slices.ContainsFunc(view.Leases.Cluster().GetInstances(), func(i *feedv1.Instance) bool {
		return i.GetName() == instance.GetName() && i.GetIncarnation() == instance.GetIncarnation()
	})
	displaced := slices.ContainsFunc(view.Leases.Cluster().GetInstances(), func(i *feedv1.Instance) bool {
		return i.GetName() == instance.GetName() && i.GetAddress() != instance.GetAddress()
	})
	return &consensusv1.LeaseHeartbeatResponse{
		Sequence: view.Leases.Sequence(), LeaseMembership: view.Leases.Cluster(),
		RemovalMs: uint32(liveness.Removal.Milliseconds()),
		Standby: !member &&
			(displaced || request.Reachable != nil && !request.GetReachable() || request.RoundTripUs != nil),
		Fenced: view.Alarms.Fenced(),
		HeldUs: new(uint32((c.tracker.now() - arrived).Microseconds())),
	}, nil
}
