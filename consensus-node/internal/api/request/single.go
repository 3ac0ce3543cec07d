package request

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Single answers one call that another member forwarded from its admin port, or a watch-hub's read barrier.
func (d *Dispatcher) Single(ctx context.Context, call *consensusv1.Call) (*consensusv1.Answer, error) {
	return d.await(ctx, fromProxy, call)
}

// await runs one call on this member and waits for its answer.
func (d *Dispatcher) await(ctx context.Context, from origin, call *consensusv1.Call) (*consensusv1.Answer, error) {
	answers := make(chan *consensusv1.Answer, 1)
	a := d.arrive(ctx, from, &Cancels{}, func(_ *consensusv1.Call, answer *consensusv1.Answer) { answers <- answer })
	a.startAll([]*consensusv1.Call{call}) //nolint:contextcheck // the arrival carries ctx
	select {
	case answer := <-answers:
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ServeAdmin answers a unary call from the admin port. If only the leader can serve it, it is forwarded,
// as by an etcd follower. It is retried for as long as it is certain that the call was not run.
func (d *Dispatcher) ServeAdmin(ctx context.Context, call *consensusv1.Call) (*consensusv1.Answer, error) {
	call.MinAuthVersion = d.adminAuthVersion.Load()
	answer, err := d.retry(ctx, call, func(ctx context.Context, call *consensusv1.Call) (*consensusv1.Answer, error) {
		return d.await(ctx, fromAdmin, call)
	})
	d.adminAuthVersion.Raise(answer.GetAuthVersion())
	return answer, err
}

func (d *Dispatcher) retry(
	ctx context.Context, call *consensusv1.Call, here func(context.Context, *consensusv1.Call) (*consensusv1.Answer, error),
) (*consensusv1.Answer, error) {
	work := ctx
	ctx, cancel := context.WithTimeout(ctx, d.backend.Limits.RequestTimeout)
	defer cancel()
	if !api.MethodByID(call.GetMethod()).LongRunning {
		work = ctx
	}
	answer, err := here(work, call)
	for err == nil && answer.GetNotProposed() {
		const pause = 20 * time.Millisecond // wait for the next leader
		leader := cmp.Or(answer.GetLeader(), d.backend.Raft.Status().Leader)
		switch {
		case leader == d.backend.MemberID:
			answer, err = here(work, call)
		case leader != 0:
			if answer, err = d.forward(work, leader, call); err != nil {
				return nil, rpctypes.ErrGRPCTimeoutDueToLeaderFail // the leader may have received it
			}
		}
		if err != nil || !answer.GetNotProposed() {
			break
		}
		if clock.Pause(ctx, pause) != nil {
			return nil, rpctypes.ErrGRPCTimeout
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = rpctypes.ErrGRPCTimeout
	}
	return answer, err
}
