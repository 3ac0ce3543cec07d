package server

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

const (
	// Mass expiry is paced: calls are sequential, with pauses for client writes, so that the
	// backlog drains evenly in about expirySpread. A call holds decisionLeast leases, or up to
	// decisionMax if calls are too slow for that rate. The consensus tier splits it into entries of
	// about a thousand keys.
	decisionMax   = 4096
	decisionLeast = 128
	expirySpread  = 3200 * time.Millisecond
	// pauseMax limits the pause between calls, so that a small backlog drains sooner.
	pauseMax = 25 * time.Millisecond
	// countEvery is the interval between counts of the backlog.
	countEvery = 250 * time.Millisecond
	// changesCheckInterval is the poll interval while waiting for the feed to catch up with a read.
	changesCheckInterval = 5 * time.Millisecond
	// proposeTimeout limits one proposing call. After it the outcome is unknown and the call is
	// retried.
	proposeTimeout = 5 * timing.T
	proposeRetry   = 100 * time.Millisecond
)

// runTicks drives the timers until the context ends, then waits for the calls that it started. It sleeps
// while there is no lease and no request waits.
func (s *Service) runTicks(ctx context.Context) error {
	defer s.work.Wait()
	for {
		s.tickUntilIdle(ctx)
		select {
		case <-s.tickNow:
		case <-ctx.Done():
			return nil
		}
	}
}

// tickUntilIdle ticks now and then periodically, until nothing depends on time or the context ends.
func (s *Service) tickUntilIdle(ctx context.Context) {
	ticker := s.cfg.Clock.NewTicker(decider.TickEvery)
	defer ticker.Stop()
	for !s.tick(ctx) {
		select {
		case <-ticker.C():
		case <-s.tickNow:
		case <-ctx.Done():
			return
		}
	}
}

// wakeLocked resumes the ticks if they have stopped. The caller holds the lock.
func (s *Service) wakeLocked() {
	if s.asleep {
		s.asleep = false
		await.Notify(s.tickNow)
	}
}

// tick does the work that is due, and reports whether the ticks may stop until wakeLocked is called.
func (s *Service) tick(ctx context.Context) (asleep bool) {
	now := s.cfg.Clock.Now()
	state, _ := s.cfg.Nodes.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expiries.followProxies(state)
	if s.core.Tick(now) {
		s.cfg.Logger.Warn("process was paused; keepalives are suspended until a new heartbeat is confirmed")
		await.Notify(s.beatNow)
	}
	s.core.Observe(now, surroundings(state))
	var events []decider.Event
	if decision := s.decideLocked(now); len(decision.IDs) > 0 {
		s.deciding = true
		deciding, traced := s.expiries.begin(ctx, now, s.core, decision)
		var encoded []byte
		if traced.root.IsRecording() {
			encoded = telemetry.EncodeSpanContext(traced.root.SpanContext())
		}
		sequence, _ := s.core.Sequence()
		for _, id := range decision.IDs {
			lease, _ := s.core.Lease(id)
			events = append(events, decider.Event{
				Kind: leasev1.Kind_KIND_EXPIRING, Lease: id, Sequence: sequence, TTLS: lease.TTLS, Revision: s.revision, Span: encoded,
			})
		}
		s.work.Go(func() { s.expire(deciding, traced, decision) })
	}
	s.tidyLocked(ctx, now)
	s.revisitLocked()
	s.announceLocked(events)
	s.measureLocked()
	requestsWait := s.usage.keepAlives.Load() > 0
	s.asleep = !requestsWait && s.core.Sleep()
	return s.asleep
}

// decideLocked selects leases to expire, unless an ExpireLeases call is in flight. The caller holds the lock.
func (s *Service) decideLocked(now time.Duration) decider.Decision {
	if s.deciding {
		return decider.Decision{}
	}
	s.core.SetGrace(s.contact.Grace(now, s.cfg.Nodes.Timing()))
	return s.core.Decide(now, s.pacing.leases)
}

// pace limits the rate of expiries.
type pace struct {
	leases  int           // maximum for the next call
	rate    float64       // leases per second; 0 without a backlog
	counted time.Duration // when rate was computed
	due     time.Duration // when the next call should start
}

// next records a call that ended at now, with its number of leases and its duration, and returns
// the pause before the next one. waiting returns the size of the backlog.
func (p *pace) next(now time.Duration, leases int, took time.Duration, waiting func() int) (pause time.Duration) {
	if leases < p.leases {
		*p = pace{leases: decisionLeast} // no backlog
		return 0
	}
	if p.rate == 0 || now-p.counted >= countEvery {
		// Never lower the rate as the backlog shrinks, or the backlog would never drain.
		if p.rate == 0 {
			p.due = now - took
		}
		p.rate, p.counted = max(p.rate, float64(waiting())/expirySpread.Seconds()), now
	}
	// Count from the scheduled start, so that an overlong pause delays only one call.
	p.due += time.Duration(float64(leases) / max(p.rate, 1) * float64(time.Second))
	p.due = min(max(p.due, now-pauseMax), now+pauseMax)
	late := max(now-p.due, 0)
	p.leases = min(max(int(p.rate*(took+late).Seconds()), decisionLeast), decisionMax, 2*p.leases)
	return max(p.due-now, 0)
}

// tidyLocked starts the linearizable read that lets renewals resume after a client's revoke failed or timed
// out, and proposes any due checkpoints. The caller holds the lock.
func (s *Service) tidyLocked(ctx context.Context, now time.Duration) {
	if !s.settling {
		if stopped := s.core.Stopped(now, readsMax); len(stopped) > 0 {
			s.settling = true
			mayBeInLog := s.core.MayBeInLog(now, stopped)
			s.work.Go(func() { s.settle(ctx, now, stopped, mayBeInLog) })
		}
	}
	s.checkpointsLocked(ctx, now)
}

// expire proposes an expiry decision repeatedly until its outcome is known. Retrying is safe: no keepalive of
// its leases was acknowledged since the decision, and if one attempt is rejected because the epoch changed or
// the ID was granted again, all later ones are too. A read could not replace the retry, because it may miss a
// proposal in flight.
func (s *Service) expire(ctx context.Context, traced expiryTrace, decision decider.Decision) {
	began := s.cfg.Clock.Now()
	for {
		response, err := s.consensus.expire(ctx, decision, len(traced.leases))
		now := s.cfg.Clock.Now()
		s.mu.Lock()
		if err == nil {
			s.follower.NoteHead(response.GetSequence())
			s.core.Outcome(now, decision, response.GetOutcomes())
			s.followedLocked(now)
		}
		if err == nil || !s.core.Standing(decision) || ctx.Err() != nil {
			s.changedLocked()
			void := !s.core.Holds(now)
			pause := s.pacing.next(now, len(decision.IDs), now-began, func() int { return s.core.Overdue(now) })
			s.mu.Unlock()
			traced.end(response, err)
			s.cfg.Metrics.outcomes(response.GetOutcomes())
			if void {
				await.Notify(s.beatNow)
			}
			if pause > 0 {
				s.pause(ctx, pause)
			}
			s.mu.Lock()
			s.deciding = false
			s.mu.Unlock()
			await.Notify(s.tickNow)
			return
		}
		s.mu.Unlock()
		s.cfg.Logger.DebugContext(ctx, "request to expire leases failed; retrying", "leases", len(decision.IDs), "error", err)
		s.pause(ctx, proposeRetry)
	}
}

// settle lets the renewals of the given leases resume if the client revokes that blocked them were over by
// began. It first makes a linearizable read and waits for the feed to reach it, so that a revoke that did
// succeed is applied first. If one may still be in the log, a write takes the place of the read.
func (s *Service) settle(ctx context.Context, began time.Duration, ids []int64, mayBeInLog bool) {
	var response interface{ GetSequence() uint64 }
	var err error
	if mayBeInLog {
		// An empty checkpoint changes nothing, and is applied only after all that the leader has accepted.
		response, err = s.consensus.checkpoint(ctx, &consensusv1.CheckpointLeasesRequest{})
	} else {
		response, err = s.consensus.read(ctx, ids)
	}
	if err == nil {
		s.awaitChanges(ctx, response.GetSequence())
	}
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settling = false
	if err != nil {
		return // the next tick tries again
	}
	s.followedLocked(now)
	for _, id := range ids {
		s.core.Resume(began, id, response.GetSequence())
	}
	s.changedLocked()
}

// awaitChanges waits briefly for the changes up to sequence. Under constant lease traffic every
// read is slightly ahead of the feed, so reading again would not help.
func (s *Service) awaitChanges(ctx context.Context, sequence uint64) {
	s.mu.Lock()
	s.follower.NoteHead(sequence)
	s.followedLocked(s.cfg.Clock.Now())
	s.mu.Unlock()
	for waited := time.Duration(0); waited < s.wait(fetchTimeout) && ctx.Err() == nil; waited += changesCheckInterval {
		if position := s.position(); position != nil && *position >= sequence {
			return
		}
		s.pause(ctx, changesCheckInterval)
	}
}
