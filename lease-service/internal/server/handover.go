package server

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/services/base/await"
)

// handoverPoll is the interval at which a handover proposes due checkpoints and checks for completion.
const handoverPoll = 10 * time.Millisecond

// prepareLeave schedules the checkpoints of a handover, and returns how long to wait before calling it again.
func (s *Service) prepareLeave() (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.core.PrepareLeave(s.cfg.Clock.Now()), 0)
}

// handOver brings the checkpoints of this instance up to date before it leaves the lease-service membership. wait
// is the result of prepareLeave, and timeout counts from its end.
func (s *Service) handOver(ctx context.Context, wait, timeout time.Duration) {
	if wait > 0 {
		s.pause(ctx, wait)
		s.prepareLeave()
	}
	if err := s.awaitHandover(ctx, timeout); err != nil {
		s.cfg.Logger.WarnContext(ctx, "could not checkpoint all leases before shutdown; they may expire later", "error", err)
	}
}

// awaitHandover waits until the checkpoints of a handover are committed. It returns the context's error after the timeout.
func (s *Service) awaitHandover(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for ctx.Err() == nil {
		s.mu.Lock()
		pending := s.core.HandoverPending()
		s.mu.Unlock()
		if pending == 0 {
			return nil
		}
		await.Notify(s.tickNow)
		s.pause(ctx, handoverPoll)
	}
	return ctx.Err()
}
