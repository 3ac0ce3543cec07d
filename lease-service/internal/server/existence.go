package server

import (
	"context"
	"slices"

	"github.com/holdfastdb/holdfast/lease-service/internal/expiry"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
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
	s.checking, s.existenceChecks = s.existenceChecks[:n:n], s.existenceChecks[n:]
	ids := make([]int64, n)
	for i, q := range s.checking {
		ids[i], q.place = q.lease, i
	}
	s.mu.Unlock()
	if n == 0 || ctx.Err() != nil {
		return false
	}
	// These requests all arrived before the read starts, so a lease that it does not find did not
	// exist.
	response, err := s.consensus.read(ctx, ids)
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	questions := s.checking
	s.checking = nil
	for _, q := range questions {
		q.answer.Revision = s.revision
		switch {
		case err != nil:
			q.answer.Outcome = leasev1.Outcome_OUTCOME_UNAVAILABLE
		case response.GetTtlS()[q.place] == 0:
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

// parkGrantedLocked moves the requests whose lease has arrived on the feed to the parked ones, and returns
// the others. Only "not found" needs a read. The caller holds the lock.
func (s *Service) parkGrantedLocked(questions []*question) []*question {
	return slices.DeleteFunc(questions, func(q *question) bool {
		lease, known := s.core.Lease(q.lease)
		if !known || lease.State == expiry.Gone || len(s.parked) >= s.waitingMax {
			return false
		}
		s.parked = append(s.parked, q)
		return true
	})
}
