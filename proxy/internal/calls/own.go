package calls

import (
	"sync/atomic"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/batch"
)

// Taker is what a connection to a node of the same process may be beside a gRPC connection: it takes calls one by one, without the streams
// and the batches that a network needs. It does not block, and answers each call once, maybe before Take returns.
type Taker interface {
	Take(call *consensusv1.Call, answer func(*consensusv1.Call, *consensusv1.Answer)) (id uint64)
	// Cancel tells that nobody waits for the answer to a call any more. An id of 0 means nothing.
	Cancel(id uint64)
}

// own is the node of this process.
type own struct {
	taker  Taker
	limits *batch.Limits
	// calls and bytes are of the calls that are not answered yet.
	calls, bytes atomic.Int64
	admission    *admissionQueue
}

func (o *own) way(bool) (way, error) { return o, nil }

func (o *own) queue() *admissionQueue { return o.admission }

// Close does nothing: the node answers what it was given.
func (o *own) Close() {}

// Go hands a call over within the bounds of a stream.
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

// Cancel cannot take a call back, for it was sent, but end the work for it.
func (o *own) Cancel(id uint64) bool {
	if id != 0 {
		o.taker.Cancel(id)
	}
	return true
}

// Withdraw cannot take it back either.
func (o *own) Withdraw(uint64) bool { return true }
