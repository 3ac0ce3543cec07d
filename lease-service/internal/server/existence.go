package server

import (
	"context"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/timing"
)

const (
	readTimeout = timing.T
	// readsMax limits the IDs per read.
	readsMax = 4096
)

// runExistenceChecks checks with batched linearizable reads whether unknown leases exist, until the context
// ends.
func (s *Service) runExistenceChecks(ctx context.Context) error {
	for {
		select {
		case <-s.readNow:
		case <-ctx.Done():
			return nil
		}
		for s.checkExistence(ctx) {
		}
	}
}

// checkExistence resolves one batch of requests that wait for a read, and reports whether more may be
// waiting.
func (s *Service) checkExistence(ctx context.Context) bool {
	s.mu.Lock()
	n := min(len(s.existenceChecks), readsMax)
	questions := s.existenceChecks[:n:n]
	s.existenceChecks, s.checking = s.existenceChecks[n:], n
	s.mu.Unlock()
	if n == 0 || ctx.Err() != nil {
		return false
	}
	ids := make([]int64, n)
	for i, q := range questions {
		ids[i] = q.lease
	}
	// These requests all arrived before the read starts, so a lease that it does not find did not
	// exist.
	response, err := s.consensus.read(ctx, ids)
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checking = 0
	for i, q := range questions {
		q.answer.Revision = s.revision
		switch {
		case err != nil:
			q.answer.Outcome = leasev1.Outcome_OUTCOME_UNAVAILABLE
		case response.GetTtlS()[i] == 0:
			q.answer.Outcome = leasev1.Outcome_OUTCOME_NOT_FOUND
		case len(s.parked) >= s.waitingMax:
			q.answer.Outcome = leasev1.Outcome_OUTCOME_UNAVAILABLE
		default:
			// The lease exists, so the table is behind.
			q.after, q.until = response.GetSequence(), now+s.wait(parkedFor)
			s.parked = append(s.parked, q)
			continue
		}
		s.reply(q)
	}
	if err == nil {
		s.follower.NoteHead(response.GetSequence())
		s.followedLocked(now)
		s.revisitLocked()
	}
	return true
}
