package server

import (
	"context"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/services/rendezvous"
)

// Heartbeat timing. With a removal timeout of 2 s, three in a row may be lost.
const (
	beatEvery   = 500 * time.Millisecond
	beatRetry   = 100 * time.Millisecond
	beatTimeout = time.Second
	// leaveMax limits the time spent trying to leave the lease-service membership. By then the removal
	// timeout has passed anyway.
	leaveMax = rendezvous.RemovalTimeout
)

// runMembership joins the lease-service membership and stays in it until the context ends. The first
// heartbeat gives this instance its share of the leases, so it is sent only after the lease table is loaded
// and the current owners have been asked to checkpoint that share. A learner may lag or be busy with reads,
// so its instance stays on standby until the promotion.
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
	} else {
		s.prepareJoin(ctx)
	}
	return s.runHeartbeats(ctx)
}

func (s *Service) joinOncePromoted(ctx context.Context) {
	if _, promoted := s.cfg.Nodes.AwaitOwn(ctx, true); promoted {
		s.prepareJoin(ctx)
		s.learner.Store(false)
		signal(s.beatNow)
	}
}

// runHeartbeats sends heartbeats until the context ends. Another goroutine applies the newest response, so
// that sending never waits for the service's lock, which is held for a long time while a large table loads.
func (s *Service) runHeartbeats(ctx context.Context) error {
	answers := make(chan assignment.Confirmation, 1)
	var confirming sync.WaitGroup
	confirming.Go(func() {
		for answer := range answers {
			s.confirm(answer)
		}
	})
	defer confirming.Wait()
	defer close(answers)
	timer := s.cfg.Clock.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C():
		case <-s.beatNow:
		case <-ctx.Done():
			return nil
		}
		wait := beatEvery
		if !s.left.Load() {
			answer, err := s.beat(ctx)
			if err != nil {
				wait = beatRetry
			} else {
				wait = max(answer.Sent+beatEvery-s.cfg.Clock.Now(), 0) // a slow response must not look like an interruption
				select {
				case <-answers:
				default:
				}
				answers <- answer
			}
		}
		timer.Reset(wait)
	}
}

// beat sends one heartbeat.
func (s *Service) beat(ctx context.Context) (assignment.Confirmation, error) {
	// The ownership lease counts from before the send, because the response's delay is unknown.
	sent := s.cfg.Clock.Now()
	// The instance of a learner or of a degraded member goes on standby, like one that proxies cannot reach.
	response, err := s.consensus.heartbeat(ctx, false, s.inbound.check(sent) && !s.learner.Load() && !s.cfg.Nodes.Degraded())
	if err != nil {
		s.cfg.Metrics.heartbeats.WithLabelValues("failed").Inc()
		s.cfg.Logger.DebugContext(ctx, "heartbeat failed", "error", err)
		return assignment.Confirmation{}, err
	}
	s.cfg.Metrics.heartbeats.WithLabelValues("confirmed").Inc()
	return assignment.Confirmation{
		Sent: sent, View: response.GetView(), Sequence: response.GetSequence(),
		Removal: time.Duration(response.GetRemovalMs()) * time.Millisecond, Standby: response.GetStandby(),
	}, nil
}

// confirm applies a heartbeat response.
func (s *Service) confirm(answer assignment.Confirmation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Clock.Now() // under the lock, so that it is not earlier than an acknowledged keepalive
	s.follower.NoteHead(answer.Sequence)
	s.core.Confirmed(now, answer)
	s.contact.Confirmed(now)
	s.followedLocked(now)
	s.changedLocked()
}

// leave checkpoints the leases, stops acknowledging and notifies the consensus tier, which
// reassigns the leases at once. If that fails, other instances take over after the removal timeout.
func (s *Service) leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveMax)
	defer cancel()
	s.prepareLeave(ctx)
	s.mu.Lock()
	s.left.Store(true)
	s.core.Leave()
	s.changedLocked()
	s.mu.Unlock()
	for ctx.Err() == nil {
		response, err := s.consensus.heartbeat(ctx, true, false)
		if err == nil && !s.consensus.present(response) {
			return nil
		}
		s.pause(ctx, beatRetry)
	}
	s.cfg.Logger.Warn("shutdown was not acknowledged by the leader; other instances take over these leases after the removal timeout")
	return nil
}
