package server

import (
	"context"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

const (
	// beatEvery is the interval between heartbeats. Each covers keepalives for the removal timeout, which is
	// the same with all settings, so three in a row may be lost.
	beatEvery   = rendezvous.RemovalTimeout / 4
	beatRetry   = 100 * time.Millisecond
	beatTimeout = timing.T
	// beatHoldMax is how long the leader may hold a periodic heartbeat.
	beatHoldMax = 100 * time.Millisecond
	// leaveTimeout limits the time spent trying to leave the lease-service membership. By then the leader
	// removes the instance anyway. leaveMax leaves the rest of a stop's time to the other parts of the process.
	leaveTimeout = 2 * timing.T
	leaveMax     = lifecycle.StopWithinDefault / 2
)

// runMembership joins the lease-service membership and stays in it until the context ends. The first
// heartbeat gives this instance its share of the leases, so it is sent only after the lease table is loaded.
// A learner may lag or be busy with reads, so its instance stays passive until the promotion.
func (s *Service) runMembership(ctx context.Context) error {
	select {
	case <-s.loaded:
	case <-ctx.Done():
		return nil
	}
	own, ok := s.cfg.Nodes.AwaitOwn(ctx, false)
	if !ok {
		return nil
	}
	var promotion sync.WaitGroup
	defer promotion.Wait()
	if own.Learner {
		s.learner.Store(true)
		promotion.Go(func() { s.joinOncePromoted(ctx) })
	}
	return s.runHeartbeats(ctx)
}

func (s *Service) joinOncePromoted(ctx context.Context) {
	if _, promoted := s.cfg.Nodes.AwaitOwn(ctx, true); promoted {
		s.learner.Store(false)
		await.Notify(s.beatNow)
	}
}

// runHeartbeats sends heartbeats until the context ends. They overlap if responses are slow, so that distance does not
// lengthen their interval. Those in flight span at most half of beatTimeout: if only requests get through, the leader
// must soon find this instance silent.
func (s *Service) runHeartbeats(ctx context.Context) error {
	var beats sync.WaitGroup
	defer beats.Wait()
	ticker := s.cfg.Clock.NewTicker(beatEvery) // in step with the process's other periodic messages
	defer ticker.Stop()
	timer := s.cfg.Clock.NewTimer(0)
	defer timer.Stop()
	ended := make(chan error)
	// Only a heartbeat that leaves on time after a successful one is periodic, which lets the leader hold it.
	// An urgent one may overlap it until heldUntil, and the leader then confirms both.
	var heldUntil time.Duration
	for inFlight, due, periodic := 0, false, false; ; {
		select {
		case <-ticker.C():
			due = true
		case <-timer.C():
			due, periodic = true, false
		case <-s.beatNow:
			due, periodic = true, false
		case err := <-ended:
			if inFlight--; err != nil {
				timer.Reset(beatRetry)
			}
			periodic, heldUntil = err == nil && !due, 0
		case <-ctx.Done():
			return nil
		}
		now := s.cfg.Clock.Now()
		if !due || time.Duration(inFlight)*beatEvery >= s.wait(beatTimeout/2) && (periodic || now >= heldUntil) || s.left.Load() {
			continue
		}
		inFlight, due = inFlight+1, false
		timer.Stop()
		mayHold := periodic && inFlight == 1
		if heldUntil = 0; mayHold {
			heldUntil = now + beatHoldMax
		}
		beats.Go(func() {
			answer, err := s.beat(ctx, mayHold)
			select { // before confirm, which waits for a long time while a large table loads
			case ended <- err:
			case <-ctx.Done():
			}
			if err == nil {
				s.confirm(answer)
			}
		})
	}
}

// beat sends one heartbeat.
func (s *Service) beat(ctx context.Context, periodic bool) (assignment.Confirmation, error) {
	// The ownership lease counts from before the send, because the response's delay is unknown.
	sent := s.cfg.Clock.Now()
	// The instance of a learner or of a degraded member becomes passive, like one that proxies cannot reach.
	reachable := s.inbound.check(sent) && !s.learner.Load() && !s.cfg.Nodes.Degraded()
	response, err := s.consensus.heartbeat(ctx, beatKind{reachable: reachable, periodic: periodic})
	if err != nil {
		s.cfg.Metrics.heartbeats.WithLabelValues("failed").Inc()
		s.cfg.Logger.DebugContext(ctx, "heartbeat failed", "error", err)
		return assignment.Confirmation{}, err
	}
	s.cfg.Metrics.heartbeats.WithLabelValues("confirmed").Inc()
	return assignment.Confirmation{
		Sent: sent, LeaseMembership: response.GetLeaseMembership(), Sequence: response.GetSequence(),
		Removal: time.Duration(response.GetRemovalMs()) * time.Millisecond, Standby: response.GetStandby(),
		Fenced: response.GetFenced(),
	}, nil
}

// confirm applies a heartbeat response.
func (s *Service) confirm(answer assignment.Confirmation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock.Now() // under the lock, so that it is not earlier than an acknowledged keepalive
	s.follower.NoteHead(answer.Sequence)
	model := s.cfg.Nodes.Timing()
	s.core.SetTiming(model)
	s.core.Confirmed(now, answer)
	s.contact.Confirmed(now, model)
	s.followedLocked(now)
	s.changedLocked()
}

// leave checkpoints the leases, stops acknowledging and notifies the consensus tier, which
// reassigns the leases at once. If that fails, other instances take over after the removal timeout.
func (s *Service) leave(ctx context.Context) error {
	limit := min(s.wait(leaveTimeout), leaveMax)
	wait := s.prepareLeave()
	ctx, cancel := context.WithTimeout(ctx, min(wait+limit, leaveMax))
	defer cancel()
	ctx, release := s.cfg.Nodes.UntilStranded(ctx)
	defer release()
	s.handOver(ctx, wait, limit*45/100)
	s.mu.Lock()
	s.left.Store(true)
	s.core.Leave()
	s.changedLocked()
	s.mu.Unlock()
	for ctx.Err() == nil {
		response, err := s.consensus.heartbeat(ctx, beatKind{leave: true})
		if err == nil && !assignment.Contains(response.GetLeaseMembership(), assignment.IdentityOf(s.cfg.Instance)) {
			return nil
		}
		s.pause(ctx, beatRetry)
	}
	s.cfg.Logger.Warn("shutdown was not acknowledged by the leader; other instances take over these leases after the removal timeout")
	return nil
}
