package request

import (
	"cmp"
	"context"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/access"
	"github.com/holdfastdb/holdfast/services/methods"
)

// Every call passes one of the three authorize functions before it has any effect. A refusal by this
// member's state is final only if there is no leader. Otherwise the member catches up and checks again,
// because it may not have applied the caller's login or permission yet.

// authorizeWork starts work other than a read if the caller may do it. If the member must catch up before it
// can decide, it returns a linearizable read that repeats the check and then starts the work.
func (a *arrival) authorizeWork(call *consensusv1.Call, w work) read {
	d := a.dispatcher
	id, err := d.checker.CheckLocal(d.backend.Node.State(), call)
	switch {
	case err == nil:
		a.execute(call, w, id)
	case d.backend.Raft.Status().Leader != 0:
		return read{arrival: a, call: call, linear: true, deferred: new(w)}
	case w.task == nil: // only the next leader can do it
		a.answer(call, d.backend.Redirect(a.ctx, call, 0))
	default:
		a.answer(call, d.backend.Failed(a.ctx, call, err))
	}
	return read{}
}

// authorizeRead reports whether the read may run on the read snapshot view. If not, the call has been
// answered, will be checked again after the member catches up, or was not a read and its work has been
// started.
func (d *Dispatcher) authorizeRead(r read, view *node.View) bool {
	check := d.checker.CheckLocal
	if r.linear {
		check = d.checker.Check
	}
	switch id, err := check(view.View, r.call); {
	case err == nil && r.deferred == nil:
		return true
	case err == nil:
		r.execute(r.call, *r.deferred, id)
	case !r.linear && d.backend.Raft.Status().Leader != 0:
		r.linear = true
		go d.readAhead(r, err)
	default:
		r.answerRead(r.call, d.backend.Failed(r.ctx, r.call, err))
	}
	return false
}

// authorizeStream checks a call with a streamed response. It replaces the call's token with a session, a
// credential without expiry, so that later checks do not fail merely because the token has expired.
func (d *Dispatcher) authorizeStream(ctx context.Context, call *consensusv1.Call) error {
	id, err := d.checker.CheckLocal(d.backend.Node.State(), call)
	if err != nil && d.backend.Raft.Status().Leader != 0 {
		if view, failed := d.backend.LinearView(ctx); failed == nil {
			id, err = d.checker.Check(view.View, call)
			view.Release()
		}
	}
	if err == nil {
		call.Credentials = id.Lasting(call.GetCredentials())
	} else if call.GetMethod() == consensusv1.Method_METHOD_RANGE_STREAM {
		_, invalid := parseRangeStream(call)
		err = cmp.Or(invalid, err) // etcd validates a request before it checks the caller
	}
	return err
}

// askLeader has the leader check the permission for a call about this member, and restarts the call if it is
// permitted. It reports false if that is not needed. A member that is low on disk space or loading a snapshot
// may have an outdated auth state for a long time, and that is when an operator needs its status and its
// defragmentation.
func (a *arrival) askLeader(call *consensusv1.Call) bool {
	d, method := a.dispatcher, call.GetMethod()
	if !methods.ByID(method).ServedByLearner || method == consensusv1.Method_METHOD_AUTHORIZE || !d.lag.mayLag() {
		return false
	}
	_, refusal := d.checker.CheckLocal(d.backend.Node.State(), call)
	return refusal != nil && !call.GetCredentials().GetInternal() && d.wait(func() {
		ctx, cancel := context.WithTimeout(a.ctx, d.backend.Timeout(call))
		defer cancel()
		verdict, err := d.forward(ctx, d.backend.Raft.Status().Leader, &consensusv1.Call{
			Method: consensusv1.Method_METHOD_AUTHORIZE, Checked: method, Request: call.GetRequest(), Credentials: call.GetCredentials(),
		})
		switch {
		case err != nil, verdict.GetNotProposed():
			a.answer(call, d.backend.Failed(a.ctx, call, refusal))
		case verdict.GetCode() != 0:
			verdict.Id = call.GetId()
			a.answer(call, verdict)
		default:
			call.Credentials = access.Internal()
			a.startAll([]*consensusv1.Call{call})
		}
	})
}
