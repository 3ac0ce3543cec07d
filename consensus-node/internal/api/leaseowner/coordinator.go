// Package leaseowner serves the lease-service instances, which own the leases' timers. It confirms their
// heartbeats, removes silent instances from the view, proposes the expiries and checkpoints that they
// decide on, and lets them read the lease table.
package leaseowner

import (
	"context"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/liveness"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// Coordinator implements the calls of the Consensus service that lease-services make.
type Coordinator struct {
	backend *backend.Backend
	tracker *tracker
	silence func(ctx context.Context, member, term uint64) (time.Duration, error)
}

// New returns a Coordinator. silence asks a member for how long it has not supported any leader of a
// term below the given one.
func New(b *backend.Backend, silence func(ctx context.Context, member, term uint64) (time.Duration, error)) *Coordinator {
	return &Coordinator{backend: b, tracker: newTracker(clock.Boottime{}.Now), silence: silence}
}

// RunLeases follows leadership and changes the view when it is due, until the context ends.
func (c *Coordinator) RunLeases(ctx context.Context) error {
	ticker := clock.Boottime{}.NewTicker(liveness.Margin / 2)
	defer ticker.Stop()
	runner := &termRunner{}
	defer runner.end()
	for {
		_, changed := c.backend.Raft.Leadership()
		term := c.backend.LedTerm()
		c.tracker.observeCurrent(c.backend.Node, c.backend.Raft.Status().Leader != 0)
		runner.follow(ctx, term, c.inherit)
		if term != 0 {
			_ = c.changeView(ctx, term) // the next tick tries again
		} else {
			c.tracker.at(0, func(*liveness.Keeper, time.Duration) {})
		}
		select {
		case <-ticker.C():
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// leading has something run once for each term in which this node leads, as long as it does.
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

// inherit finds out since when no earlier leader can have confirmed a heartbeat. Without an answer the start of the leadership counts.
func (c *Coordinator) inherit(ctx context.Context, term uint64) {
	at, err := c.backend.Raft.Inherited(ctx, term, c.silence)
	if err != nil {
		if ctx.Err() == nil {
			c.backend.Logger.Debug("not known since when no earlier leader confirmed anything", "term", term, "error", err)
		}
		return
	}
	c.tracker.at(term, func(keeper *liveness.Keeper, _ time.Duration) { keeper.Inherit(at) })
}

// changeView proposes the change of view that is due under the leadership of a term, if any, and waits for its outcome. A change that is
// lost is decided anew. The error says that one may still be on its way, and that nobody may be confirmed: an instance that it removes for
// its silence may have spoken since, and others take its leases over as if it had acknowledged nothing after that.
func (c *Coordinator) changeView(ctx context.Context, term uint64) error {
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
	change := c.tracker.due(term, cluster)
	if change == nil {
		<-c.tracker.changing
		return nil
	}
	ended := make(chan error, 1)
	c.backend.Packer.Submit(propose.Write{
		Command: &journalv1.Command{Command: &journalv1.Command_ViewChange{ViewChange: change}},
		// Only in the term it was decided in: under another leader in between an instance that is to go may have been confirmed.
		Term: term,
		Done: func(outcome propose.Outcome) {
			if outcome.Err != nil {
				c.backend.Logger.Warn("the view of the lease-service was not changed", "epoch", cluster.GetEpoch(), "error", outcome.Err)
			}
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

// LeaseHeartbeat confirms an instance: only after a read-index round that began after the heartbeat arrived, and only if this node
// led all the time, so that what it heard counts for whoever decides about the instance next.
func (c *Coordinator) LeaseHeartbeat(
	ctx context.Context, request *consensusv1.LeaseHeartbeatRequest,
) (*consensusv1.LeaseHeartbeatResponse, error) {
	instance := request.GetInstance()
	if !lease.Named(instance) {
		return nil, lease.ErrInstances
	}
	term := c.backend.LedTerm()
	if term == 0 {
		return nil, c.backend.NotLeader()
	}
	c.tracker.at(term, func(keeper *liveness.Keeper, now time.Duration) {
		keeper.Heartbeat(now, instance, request.GetLeave())
	})
	// A confirmation that takes longer than the right it gives is of no use.
	bounded, cancel := context.WithTimeout(ctx, liveness.Removal)
	defer cancel()
	if err := c.changeView(bounded, term); err != nil {
		return nil, c.backend.MapError(ctx, "LeaseHeartbeat", err)
	}
	view, err := c.backend.Node.Linearize(bounded)
	if err != nil {
		return nil, c.backend.MapError(ctx, "LeaseHeartbeat", err)
	}
	defer view.Release()
	if c.backend.LedTerm() != term {
		return nil, c.backend.NotLeader()
	}
	c.tracker.observe(view.Leases, true)
	return &consensusv1.LeaseHeartbeatResponse{
		Sequence: view.Leases.Sequence(), View: view.Leases.Cluster(), RemovalMs: uint32(liveness.Removal.Milliseconds()),
	}, nil
}
