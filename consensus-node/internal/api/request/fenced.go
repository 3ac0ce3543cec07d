package request

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// errAwaitSource means that a read must be repeated after Dispatcher.awaitSource.
var errAwaitSource = errors.New("the read must wait for the source of the import")

// checkLatestRead returns an error for a client's read that promises the latest keys if another cluster may have
// changed them, because this one is fenced or copies it. sourceAwaited is set once awaitSource has succeeded.
func checkLatestRead(state *apply.View, call *consensusv1.Call, k keyRead, sourceAwaited bool) error {
	fenced, copying := state.Alarms.Fenced(), migration.Active(state.Import)
	switch {
	case !fenced && !copying, call.GetCredentials().GetInternal(), !k.promisesLatest():
		return nil
	case fenced:
		return api.ErrFenced
	case !sourceAwaited:
		return errAwaitSource
	case !migration.Complete(state.Import, state.KV.Revision()): // a catch-up in several steps has begun since
		return api.ErrBehind
	}
	return nil
}

// promisesLatest reports whether the read is linearizable, and looks at keys without naming a revision.
func (k keyRead) promisesLatest() bool {
	// etcd takes a transaction that only compares for serializable, but its client has not asked for that.
	hasRanges := len(k.txn.GetSuccess())+len(k.txn.GetFailure()) > 0
	if k.one.GetSerializable() || hasRanges && mvcc.IsTxnSerializable(k.txn) {
		return false
	}
	latest := len(k.txn.GetCompare()) > 0
	k.eachRange(func(r *pb.RangeRequest) { latest = latest || r.GetRevision() <= 0 && !asksForRevision(r) })
	return latest
}

// asksForRevision recognizes the request with which backups, migrations and standbys of all releases read a cluster's
// revision. They need that of a fenced cluster and of a lagging standby too.
func asksForRevision(r *pb.RangeRequest) bool {
	return r.GetCountOnly() && string(r.GetKey()) == "\x00" && len(r.GetRangeEnd()) == 0
}

// checkRenewals returns the error for a keepalive if another cluster decides when the leases end.
func checkRenewals(state *apply.View) error {
	switch {
	case migration.Active(state.Import):
		return migration.WriteError(state.Import)
	case state.Alarms.Fenced():
		return api.ErrFenced
	}
	return nil
}

var errFencedMeanwhile = status.Error(codes.FailedPrecondition,
	"holdfast: the cluster was fenced during this change, so the new primary may lack it: check it there")

// unlessFenced runs a change of users or roles, which the alarm of a fence does not bar. Apply must go on accepting
// such a change, as earlier releases do, so one that a fence overtakes is applied here but never acknowledged.
func (p *parser) unlessFenced(
	ctx context.Context, call *consensusv1.Call, change func() *consensusv1.Answer,
) *consensusv1.Answer {
	b := p.backend
	if !b.Leads() {
		return b.Redirect(ctx, call, b.Raft.Status().Leader)
	}
	state, err := b.LinearState(ctx) // a new leader may not have applied the last change of the fence
	switch {
	case err != nil:
		return b.Redirect(ctx, call, 0)
	case state.Alarms.Fenced():
		return b.Failed(ctx, call, api.ErrFenced)
	}
	answer := change()
	if answer.GetCode() == 0 && !answer.GetNotProposed() && b.Node.Alarms().Fenced() {
		return b.Failed(ctx, call, errFencedMeanwhile)
	}
	return answer
}
