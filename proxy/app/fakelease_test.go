package app_test

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
)

// leaseServer is a fake lease-service instance.
type leaseServer struct {
	leasev1.UnimplementedKeeperServer
	world *world
	name  string
	// distance is the time.Duration that a probe takes.
	distance atomic.Int64

	mu     sync.Mutex
	decide func(lease int64) *leasev1.KeepAliveAnswer
	epochs []uint64      // epochs returned by the next stops; none once used up
	revoke time.Duration // how long the revoke of the last stop may still succeed
}

func (k *leaseServer) on(decide func(lease int64) *leasev1.KeepAliveAnswer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.decide = decide
}

func (k *leaseServer) KeepAlives(stream leasev1.Keeper_KeepAlivesServer) error {
	taken := uint64(0)
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		if len(batch.GetKeepAlives()) == 0 {
			continue
		}
		taken++
		answers := &leasev1.KeepAliveAnswers{Taken: taken}
		for _, one := range batch.GetKeepAlives() {
			k.mu.Lock()
			decide := k.decide
			k.mu.Unlock()
			answer := &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_RENEWED, TtlS: one.GetLease() % 100, Revision: 7}
			switch {
			case one.GetAsk() != leasev1.Ask_ASK_UNSPECIFIED:
				answer = k.revoking(one)
			case decide != nil:
				if a := decide(one.GetLease()); a != nil {
					answer = a
				}
			}
			answer.Id = one.GetId()
			answers.Answers = append(answers.Answers, answer)
		}
		if err := stream.Send(answers); err != nil {
			return err
		}
	}
}

// revoking answers a notification of a client's revoke.
func (k *leaseServer) revoking(one *leasev1.KeepAlive) *leasev1.KeepAliveAnswer {
	if one.GetAsk() == leasev1.Ask_ASK_RESUME {
		k.world.note("%s resume %d", k.name, one.GetLease())
		return &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_DONE}
	}
	k.world.note("%s stop %d", k.name, one.GetLease())
	if one.GetLease() == 404 {
		return &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_NOT_FOUND}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.revoke = time.Duration(one.GetRevokeMs()) * time.Millisecond
	answer := &leasev1.KeepAliveAnswer{Outcome: leasev1.Outcome_OUTCOME_DONE}
	if len(k.epochs) > 0 {
		answer.Epoch, k.epochs = k.epochs[0], k.epochs[1:]
	}
	return answer
}

func (k *leaseServer) Remaining(_ context.Context, request *leasev1.RemainingRequest) (*leasev1.RemainingResponse, error) {
	if len(request.GetLeases()) == 0 { // a proxy that looks whether it is reached
		time.Sleep(time.Duration(k.distance.Load()))
		return &leasev1.RemainingResponse{}, nil
	}
	id := request.GetLeases()[0]
	remaining := &leasev1.Remaining{Lease: id, Outcome: leasev1.Outcome_OUTCOME_RENEWED, RemainingTtlS: 42}
	if id == 405 {
		remaining.Outcome = leasev1.Outcome_OUTCOME_NOT_FOUND
	}
	return &leasev1.RemainingResponse{Remaining: []*leasev1.Remaining{remaining}}, nil
}
