package calls

import (
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/services/api"
)

// Taker is an optional interface of a connection to a node in the same process. It accepts calls
// one at a time, without the streams and batches that a network needs. Take does not block, and
// calls answer exactly once, possibly before it returns.
type Taker interface {
	Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64)
	// Cancel signals that the caller no longer waits for the response. An id of 0 is ignored.
	Cancel(id uint64)
}

// own is the node in this process.
type own struct {
	taker  Taker
	limits *batch.Limits
	// calls and bytes count the calls in flight.
	calls, bytes atomic.Int64
	admission    *admissionQueue
}

func (o *own) transport(bool) (transport, error) { return o, nil }

func (o *own) queue() *admissionQueue { return o.admission }

// Close does nothing. The node still answers the calls that it has accepted.
func (o *own) Close() {}

// Go passes a call to the node, subject to the same limits as a stream.
func (o *own) Go(call *consensusv1.Call, bytes int, waiter batch.Waiter[*consensusv1.Answer]) (uint64, error) {
	if o.calls.Load() >= int64(o.limits.InFlight) || o.bytes.Load() >= int64(o.limits.QueueBytes) && bytes > o.limits.SmallBytes {
		return 0, batch.ErrFull
	}
	o.calls.Add(1)
	o.bytes.Add(int64(bytes))
	return o.taker.Take(call, func(_ *consensusv1.Call, answer *consensusv1.Answer) {
		o.calls.Add(-1)
		o.bytes.Add(-int64(bytes))
		waiter.Done(answer, nil)
	}), nil
}

// Cancel stops the work on a call. It returns true, because the call has already been sent.
func (o *own) Cancel(id uint64) bool {
	if id != 0 {
		o.taker.Cancel(id)
	}
	return true
}

// Withdraw returns true, because the call has already been sent.
func (o *own) Withdraw(uint64) bool { return true }

// OwnBarrier returns the state of the node in this process. It does not wait, and returns nil if there is no such
// node, or it does not follow the leader, is slow or cannot answer at once.
func (c *Client) OwnBarrier() *consensusv1.ReadBarrierResponse {
	table := c.config.Topology.Table()
	if n := table.Node(table.Own); table.Own == "" || !n.Follows || n.Degraded != "" || n.Overtaken {
		return nil
	}
	o, ok := c.node(table.Own).(*own)
	if !ok {
		return nil
	}
	call := &consensusv1.Call{
		Method: consensusv1.Method_METHOD_READ_BARRIER, Local: true, Credentials: api.InternalCredentials(),
	}
	var answered atomic.Pointer[consensusv1.Answer]
	o.taker.Take(call, func(_ *consensusv1.Call, answer *consensusv1.Answer) { answered.Store(answer) })
	answer, barrier := answered.Load(), &consensusv1.ReadBarrierResponse{}
	if answer.GetRevision() == 0 || barrier.UnmarshalVT(answer.GetResponse()) != nil {
		return nil
	}
	c.config.Topology.SawAuth(api.AuthVersion(answer.GetAuthVersion()))
	return barrier
}
