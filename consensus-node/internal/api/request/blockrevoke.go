package request

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// blockTimeout is how long the node waits for a lease's owner, before it leaves that to the proxy.
const blockTimeout = timing.T / 4

// blockAndRevoke parses a revoke whose proxy is far from the lease's owner, and so lets the leader ask it.
func blockAndRevoke(_ *consensusv1.Call, batch *leasev1.KeepAliveBatch) (work, error) {
	if asks := batch.GetKeepAlives(); len(asks) != 1 || asks[0].GetAsk() != leasev1.Ask_ASK_STOP {
		return work{}, status.Error(codes.InvalidArgument, "holdfast: a revoke must block the renewals of one lease")
	}
	return work{block: batch}, nil
}

// revokeOnceBlocked has the owner block the renewals of a lease, and only then starts an ordinary revoke.
// Otherwise another client could take over the lease's lock while its keepalives are still acknowledged.
func (a *arrival) revokeOnceBlocked(call *consensusv1.Call, batch *leasev1.KeepAliveBatch) {
	d, lease := a.dispatcher, batch.GetKeepAlives()[0].GetLease()
	ctx, cancel := d.backend.Within(a.ctx, blockTimeout)
	defer cancel()
	end := stage.Begin(a.ctx, stage.Stage{Name: stage.LeaseOwner})
	blocked, err := d.askOwner(ctx, batch)
	end()
	revoke := proto.CloneOf(call)
	revoke.Method = consensusv1.Method_METHOD_LEASE_REVOKE
	switch outcome := blocked.GetOutcome(); {
	case err == nil && outcome == leasev1.Outcome_OUTCOME_DONE && blocked.GetEpoch() != 0:
		request := &consensusv1.LeaseRevoke{Id: lease, GrantedSequence: blocked.GetGrantedSequence()}
		revoke.Request, _ = request.MarshalVT() // encoding integer fields cannot fail
		revoke.BlockedEpoch = blocked.GetEpoch()
	case err == nil && outcome == leasev1.Outcome_OUTCOME_NOT_FOUND:
		// A lease that is granted meanwhile has no block. Revoking lease 0, which never exists, gives etcd's error.
		revoke.Request = nil
	default:
		a.answer(call, &consensusv1.Answer{Id: call.GetId()})
		return
	}
	next := *a
	next.reply = func(_ *consensusv1.Call, answer *consensusv1.Answer) {
		answer.BlockedEpoch = blocked.GetEpoch()
		a.reply(call, answer)
	}
	next.start(revoke)
}
