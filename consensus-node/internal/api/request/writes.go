package request

import (
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// largeWrite is the size in bytes above which a queued write can be cancelled. Many such writes can fill
// the queue for longer than clients wait. Each may stay queued for half of its timeout; the other half is
// for the log, which is slow under that load.
const largeWrite = 4 << 10

// submit queues a write and answers it when its outcome is known.
func (d *Dispatcher) submit(a *arrival, call *consensusv1.Call, w *work) {
	growth, err := d.leases.reserve(w.leased)
	if err != nil {
		a.answer(call, d.backend.Failed(a.ctx, call, err))
		return
	}
	if w.returns == nil || call.GetResponseBytesMax() != 0 { // a follower has no memory reserved for a large response
		w.write.WriteId = call.GetWriteId()
	}
	a.progress.write.Call = a.progress
	a.progress.submitted.Pass(stage.Now())
	write := propose.Write{Command: w.write, Exclusive: w.exclusive, Progress: &a.progress.write}
	after := w.after // a closure that used w would move all of it to the heap
	large := len(call.GetRequest()) > largeWrite && after == nil
	if after != nil { // the wait ends when the caller cancels
		a = a.long.isolate(call.GetId(), a, 0)
	}
	if large {
		write.Wanted = a.long.await(a.ctx, call.GetId(), callerTimeout(call)/2)
	}
	span := d.backend.StartSpan(call, "holdfast.consensus/propose", a.began)
	if span != nil {
		w.write.SpanContext = backend.EncodeSpan(span)
	}
	write.Done = func(outcome propose.Outcome) {
		d.leases.release(growth)
		if large {
			a.long.Cancel(call.GetId())
		}
		if span != nil {
			backend.EndSpan(span, outcome)
		}
		switch {
		case outcome.NotProposed:
			a.answerWrite(call, d.backend.Refused(a.ctx, call, outcome.Err))
		case after != nil:
			taken := d.wait(func() {
				if err := after(a.ctx, outcome.Err); err != nil {
					a.answerWrite(call, d.backend.Failed(a.ctx, call, err))
					return
				}
				a.answerWrite(call, d.applied(call, outcome))
			})
			if !taken { // "too many requests" would wrongly imply that the write was not applied
				a.answerWrite(call, d.backend.Failed(a.ctx, call, cmp.Or(outcome.Err, rpctypes.ErrGRPCTimeout)))
			}
		case outcome.Err != nil:
			a.answerWrite(call, d.backend.Failed(a.ctx, call, outcome.Err))
		default:
			a.answerWrite(call, d.applied(call, outcome))
		}
	}
	if w.write.GetLeaseRevoke() != nil && call.GetBlockedEpoch() != 0 { // it needs no space, so the guard would admit it
		d.submitRevoke(call.GetBlockedEpoch(), write)
		return
	}
	if w.write.GetAlarm() != nil { // it needs no space either
		d.guard.SubmitAlarm(write)
		return
	}
	if err := d.guard.Admit(w.cost, func() { d.backend.Packer.Submit(write) }); err != nil {
		write.Done(propose.Outcome{Err: err}) // NotProposed would make the caller retry
	}
}

// applied returns the answer to an applied write.
func (d *Dispatcher) applied(call *consensusv1.Call, outcome propose.Outcome) *consensusv1.Answer {
	answer := d.outcomeAnswer(call, outcome)
	answer.EarlyCommit = d.backend.Raft.Offering()
	if call.GetMethod() == consensusv1.Method_METHOD_LEASE_GRANT {
		d.backend.Raft.AnnounceCommit() // the first keepalive waits for it if a follower's process owns the lease
	}
	return answer
}

// outcomeAnswer returns the part of the answer to an applied write that a follower can give too.
func (d *Dispatcher) outcomeAnswer(call *consensusv1.Call, outcome propose.Outcome) *consensusv1.Answer {
	answer := d.backend.Applied(call, outcome)
	if _, revoked := outcome.Response.(*pb.LeaseRevokeResponse); revoked {
		// The node publishes a new state before it reports outcomes, so this state includes the revocation.
		if state := d.backend.Node.State(); state != nil {
			answer.LeaseEpoch = state.Leases.Cluster().GetEpoch()
		}
	}
	return answer
}
