package request

import (
	"cmp"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/propose"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// largeWrite is from how many bytes on a write can be given up while it waits for its entry: many such fill the queue for longer than clients wait.
// They may wait there for half of the time that is left: the other half is for the log, which is slow when there is a queue.
const largeWrite = 4 << 10

// submit queues a write and answers it when its outcome is there.
func (d *Dispatcher) submit(a *arrival, call *consensusv1.Call, w work) {
	write := propose.Write{Command: w.write, Exclusive: w.exclusive}
	large := len(call.GetRequest()) > largeWrite && w.after == nil
	if w.after != nil { // for as long as somebody waits for it
		a = a.long.isolate(call.GetId(), a, 0)
	}
	if large {
		write.Wanted = a.long.await(a.ctx, call.GetId(), callerTimeout(call)/2)
	}
	span := d.backend.StartSpan(call, "holdfast.consensus/propose")
	if span != nil {
		w.write.SpanContext = backend.EncodeSpan(span)
	}
	write.Done = func(outcome propose.Outcome) {
		if large {
			a.long.Cancel(call.GetId())
		}
		if span != nil {
			backend.EndSpan(span, outcome)
		}
		switch {
		case outcome.NotProposed:
			a.answerWrite(call, d.backend.Refused(a.ctx, call, outcome.Err))
		case w.after != nil:
			taken := d.wait(func() {
				if err := w.after(a.ctx, outcome.Err); err != nil {
					a.answerWrite(call, d.backend.Failed(a.ctx, call, err))
					return
				}
				a.answerWrite(call, d.applied(call, outcome))
			})
			if !taken { // it was done, or refused, all the same: too many requests would say that it was not
				a.answerWrite(call, d.backend.Failed(a.ctx, call, cmp.Or(outcome.Err, rpctypes.ErrGRPCTimeout)))
			}
		case outcome.Err != nil:
			a.answerWrite(call, d.backend.Failed(a.ctx, call, outcome.Err))
		default:
			a.answerWrite(call, d.applied(call, outcome))
		}
	}
	d.backend.Packer.Submit(write)
}

// applied encodes the response of a write that apply carried out.
func (d *Dispatcher) applied(call *consensusv1.Call, outcome propose.Outcome) *consensusv1.Answer {
	answer := d.backend.Applied(call, outcome)
	if call.GetMethod() == consensusv1.Method_METHOD_LEASE_REVOKE {
		if view, err := d.backend.Node.Current(); err == nil { // published before the outcome is told
			answer.LeaseEpoch = view.Leases.Cluster().GetEpoch()
			view.Release()
		}
	}
	return answer
}
