package server

import (
	"context"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// Remaining returns the remaining TTL of leases. It reports a lease as not found only after a
// linearizable read.
func (s *Service) Remaining(ctx context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	return s.remaining(ctx, pathOf(ctx), request)
}

func (s *Service) remaining(ctx context.Context, via path, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	if name := request.GetInstance(); name != "" && name != s.cfg.Instance.GetName() {
		return nil, errOtherInstance
	}
	now := s.cfg.Clock.Now()
	if err := s.admit(now, via, request.GetIncarnation()); err != nil {
		return nil, err
	}
	response := &leasev1.RemainingResponse{Remaining: make([]*leasev1.Remaining, len(request.GetLeases())), Address: s.consensus.advertised()}
	var unknown []int64
	var places []int
	open := len(request.GetLeases()) > 0 && !s.authVersion().Enabled()
	s.mu.Lock()
	response.Revision = s.revision
	for i, id := range request.GetLeases() {
		verdict, remaining := s.core.Remaining(now, id)
		lease, _ := s.core.Lease(id)
		response.Remaining[i] = &leasev1.Remaining{
			Lease: id, Outcome: outcomeOf(verdict), RemainingTtlS: remaining, GrantedSequence: lease.Granted,
		}
		if open && s.core.Exists(now, id) {
			response.Remaining[i].GrantedTtlS = lease.TTLS
		}
		if verdict == decider.Unknown && !request.GetWithoutRead() {
			unknown, places = append(unknown, id), append(places, i)
		}
	}
	s.mu.Unlock()
	if len(unknown) == 0 {
		return response, nil
	}
	read, err := s.consensus.read(ctx, unknown)
	if err != nil {
		return response, nil //nolint:nilerr // the response marks these leases as unavailable
	}
	for i, place := range places {
		if read.GetTtlS()[i] == 0 {
			response.Remaining[place].Outcome = leasev1.Outcome_OUTCOME_NOT_FOUND
		}
	}
	return response, nil
}

// outcomeOf maps a verdict to an outcome. The proxy retries OUTCOME_UNAVAILABLE.
func outcomeOf(verdict decider.Verdict) leasev1.Outcome {
	switch verdict {
	case decider.Known:
		return leasev1.Outcome_OUTCOME_RENEWED
	case decider.NotOwner:
		return leasev1.Outcome_OUTCOME_NOT_OWNER
	case decider.Unknown, decider.Wait:
	}
	return leasev1.Outcome_OUTCOME_UNAVAILABLE
}
