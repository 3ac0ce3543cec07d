package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// joinHandoverTimeout limits how long a joining instance waits for the others to checkpoint the leases
	// that it will own. It leaves time to commit the membership change within decider.JoinDelay.
	joinHandoverTimeout = timing.T * 65 / 100
	// handoverPoll is the interval at which a handover proposes due checkpoints and checks for completion.
	handoverPoll = 10 * time.Millisecond
)

// Prepare implements leasev1.HandoverServer.
func (s *Service) Prepare(ctx context.Context, request *leasev1.PrepareRequest) (*leasev1.PrepareResponse, error) {
	s.mu.Lock()
	s.core.PrepareJoin(s.cfg.Clock.Now(), request.GetInstance())
	s.mu.Unlock()
	if err := s.awaitHandover(ctx, s.wait(joinHandoverTimeout)); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	return &leasev1.PrepareResponse{}, nil
}

// prepareJoin asks the current lease-service instances to checkpoint the leases that will move here. Leases
// of an instance that fails to do so restart with their full TTL.
func (s *Service) prepareJoin(ctx context.Context) {
	name, instances := s.cfg.Instance.GetName(), s.LeaseMembership().GetInstances()
	if slices.ContainsFunc(instances, func(i *feedv1.Instance) bool { return i.GetName() == name }) {
		return // this instance replaces a crashed one and takes only its leases
	}
	ctx, cancel := context.WithTimeout(ctx, s.wait(joinHandoverTimeout))
	defer cancel()
	state, _ := s.cfg.Nodes.State()
	var calls sync.WaitGroup
	for _, peer := range instances {
		calls.Go(func() {
			if err := s.prepareAt(ctx, state.ServiceAddress(peer.GetIncarnation(), peer.GetAddress())); err != nil {
				s.cfg.Logger.InfoContext(ctx, "another instance did not confirm its lease checkpoints; leases taken over from it may restart with their full TTL", "from", peer.GetName(), "error", err)
			}
		})
	}
	calls.Wait()
}

func (s *Service) prepareAt(ctx context.Context, address string) error {
	conn, err := s.cfg.Nodes.Dial(address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the only call on it has ended
	_, err = leasev1.NewHandoverClient(conn).Prepare(ctx, &leasev1.PrepareRequest{Instance: s.cfg.Instance.GetName()})
	return err
}

// prepareLeave checkpoints the leases of this instance before it leaves the lease-service membership.
func (s *Service) prepareLeave(ctx context.Context, timeout time.Duration) {
	s.mu.Lock()
	s.core.PrepareLeave(s.cfg.Clock.Now())
	s.mu.Unlock()
	if err := s.awaitHandover(ctx, timeout); err != nil {
		s.cfg.Logger.WarnContext(ctx, "could not checkpoint all leases before shutdown; their next owner may restart them with their full TTL", "error", err)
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
