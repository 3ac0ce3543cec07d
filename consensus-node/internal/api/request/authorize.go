package request

import (
	"cmp"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// verdict is the outcome of a permission check.
type verdict uint8

const (
	allow verdict = iota
	deny
	// catchUp means that the check must be repeated on an up-to-date state, because this member may not have
	// applied the caller's login or permission yet.
	catchUp
)

// decide is the permission check that every call passes before it has any effect. The error is the refusal, unless
// the verdict is allow. A refusal is final if state is upToDate, or if this member cannot catch up.
func (d *Dispatcher) decide(state *apply.View, call *consensusv1.Call, upToDate bool) (verdict, authorize.Identity, error) {
	check := d.checker.CheckLocal
	if upToDate {
		check = d.checker.Check
	}
	switch id, err := check(state, call); {
	case err == nil:
		return allow, id, nil
	case upToDate, !d.backend.CanCatchUp():
		return deny, id, err
	default:
		return catchUp, id, err
	}
}

// executeIfAllowed starts the work if the caller may do it, and otherwise answers the call. It does not block.
func (a *arrival) executeIfAllowed(call *consensusv1.Call, w *work) {
	d := a.dispatcher
	switch v, id, refusal := d.decide(d.backend.Node.State(), call, false); {
	case v == allow:
		a.execute(call, w, id)
	case v == catchUp && d.leaderDecides(call):
		a.retryAtLeader(call, w.clone(), refusal)
	case v == catchUp:
		go a.retryUpToDate(call, w.clone())
	case w.task == nil && w.read == nil: // only the next leader can do it
		a.answer(call, d.backend.Redirect(a.ctx, call, 0))
	default:
		a.answer(call, d.backend.Failed(a.ctx, call, refusal))
	}
}

// retryUpToDate catches up, and then starts the work or answers the call.
func (a *arrival) retryUpToDate(call *consensusv1.Call, w *work) {
	d := a.dispatcher
	var id authorize.Identity
	wait := waitFor(readTraits{linear: true}, min(d.lag.state(), catchingUp)) // even a late member tries
	view, err := d.lag.await(a.ctx, call, wait, 0)
	if err == nil {
		_, id, err = d.decide(view.View, call, true)
		view.Release()
	}
	switch {
	case err == nil:
		a.execute(call, w, id)
	case errors.Is(err, rpctypes.ErrGRPCNotLeader):
		a.answer(call, d.backend.Redirect(a.ctx, call, d.backend.Raft.Status().Leader))
	default:
		a.answer(call, d.backend.Failed(a.ctx, call, err))
	}
}

// leaderDecides reports whether the call is about this member, and the member may be unable to catch up. One
// that is low on disk space or loading a snapshot has an outdated auth state for a long time, and that is when an
// operator needs its status and its defragmentation.
func (d *Dispatcher) leaderDecides(call *consensusv1.Call) bool {
	method := call.GetMethod()
	servable := api.MethodByID(method).ServedByLearner && method != consensusv1.Method_METHOD_AUTHORIZE
	return servable && d.lag.state() != current
}

// retryAtLeader runs askLeader in the background, unless too many calls are waiting.
func (a *arrival) retryAtLeader(call *consensusv1.Call, w *work, refusal error) {
	if d := a.dispatcher; !d.wait(func() { a.askLeader(call, w, refusal) }) {
		a.answer(call, d.backend.Failed(a.ctx, call, rpctypes.ErrGRPCRequestTooManyRequests))
	}
}

// askLeader is retryUpToDate with the leader's state. This member's refusal stands if the leader does not answer.
func (a *arrival) askLeader(call *consensusv1.Call, w *work, refusal error) {
	d := a.dispatcher
	ctx, cancel := context.WithTimeout(a.ctx, d.backend.Timeout(call))
	defer cancel()
	answer, err := d.forward(ctx, d.backend.Raft.Status().Leader, &consensusv1.Call{
		Method: consensusv1.Method_METHOD_AUTHORIZE, Checked: call.GetMethod(), Request: call.GetRequest(), Credentials: call.GetCredentials(),
	})
	switch {
	case err != nil, answer.GetNotProposed():
		a.answer(call, d.backend.Failed(a.ctx, call, refusal))
	case answer.GetCode() != 0:
		answer.Id = call.GetId()
		a.answer(call, answer)
	default:
		a.execute(call, w, authorize.Identity{}) // such work proposes nothing in the caller's name
	}
}

// authorizeStream checks a call with a streamed response. It replaces the call's token with a session, a
// credential without expiry, so that later checks do not fail merely because the token has expired.
func (d *Dispatcher) authorizeStream(ctx context.Context, call *consensusv1.Call) error {
	v, id, err := d.decide(d.backend.Node.State(), call, false)
	if v == catchUp {
		if view, failed := d.backend.LinearState(ctx); failed == nil {
			v, id, err = d.decide(view, call, true)
		}
	}
	if v == allow {
		call.Credentials = id.Lasting(call.GetCredentials())
	} else if call.GetMethod() == consensusv1.Method_METHOD_RANGE_STREAM {
		_, invalid := parseRangeStream(call)
		err = cmp.Or(invalid, err) // etcd validates a request before it checks the caller
	}
	return err
}
