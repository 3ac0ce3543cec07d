package request

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Cancels are reads that may touch many keys, large writes, and what waits for work of any length, each with an id by which its caller gives it up.
// Otherwise clients that lose patience and come again would have the node make ever more large answers at a time, or fill the log, for nobody. The
// others are over before anybody could. The zero value is ready.
type Cancels struct {
	lastID  atomic.Uint64
	mu      sync.Mutex
	cancels map[uint64]context.CancelFunc
}

// newID gives an id, where the callers do not choose them.
func (c *Cancels) newID() uint64 { return c.lastID.Add(1) }

// await gives a call a context of its own. It ends after the timeout, if that is not 0, and with end. A call that has one already may get another
// within that.
func (c *Cancels) await(parent context.Context, id uint64, timeout time.Duration) context.Context {
	var ctx context.Context
	var cancel context.CancelFunc
	if timeout > 0 {
		ctx, cancel = context.WithTimeout(parent, timeout)
	} else {
		ctx, cancel = context.WithCancel(parent)
	}
	c.mu.Lock()
	if c.cancels == nil {
		c.cancels = map[uint64]context.CancelFunc{}
	}
	if outer := c.cancels[id]; outer != nil {
		inner := cancel
		cancel = func() { inner(); outer() }
	}
	c.cancels[id] = cancel
	c.mu.Unlock()
	return ctx
}

// begin gives a read such a context, for the time that the caller still waits.
func (c *Cancels) begin(id uint64, r read) read {
	left := callerTimeout(r.call)
	if left > 0 {
		left = max(left-time.Since(r.began), time.Nanosecond)
	}
	r.arrival = c.isolate(id, r.arrival, left)
	return r
}

// alone gives one of the calls that came together an arrival with such a context. It ends with the answer too.
func (c *Cancels) isolate(id uint64, shared *arrival, timeout time.Duration) *arrival {
	return &arrival{
		dispatcher: shared.dispatcher, ctx: c.await(shared.ctx, id, timeout), began: shared.began, long: c, origin: shared.origin, role: shared.role,
		answer: func(call *consensusv1.Call, answer *consensusv1.Answer) {
			c.Cancel(id)
			shared.answer(call, answer)
		},
	}
}

// waits is for how long the caller waits for the answer, 0 if that is not known.
func callerTimeout(call *consensusv1.Call) time.Duration {
	return time.Duration(call.GetTimeoutMs()) * time.Millisecond
}

// end ends the context of a call. Ids of other calls, and of those that were answered, mean nothing.
func (c *Cancels) Cancel(id uint64) {
	c.mu.Lock()
	cancel := c.cancels[id]
	delete(c.cancels, id)
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}
