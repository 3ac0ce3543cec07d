package request

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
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

// retry runs a call here, and then at the leader, by the rules with which a proxy retries a write. A member knows the
// leader from Raft, so it has no candidates to rank.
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
	for attempt := 1; err == nil && answer.GetNotProposed(); attempt++ {
		leadership, changed := d.backend.Raft.Leadership()
		leader := cmp.Or(answer.GetLeader(), leadership.Leader)
		if step := routing.Next(routing.Write, routing.NotProposed, attempt, leader != 0); step.After > 0 {
			select {
			case <-time.After(step.After):
			case <-changed:
				leadership, _ = d.backend.Raft.Leadership()
				leader = leadership.Leader
			case <-ctx.Done():
				return nil, rpctypes.ErrGRPCTimeout
			}
		}
		switch {
		case leader == d.backend.MemberID:
			answer, err = here(work, call)
		case leader != 0:
			if answer, err = d.forward(work, leader, call); err != nil {
				return nil, rpctypes.ErrGRPCTimeoutDueToLeaderFail // the leader may have received it
			}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = rpctypes.ErrGRPCTimeout
	}
	return answer, err
}
