package request

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Cancels lets a proxy cancel its expensive calls by ID: reads of many keys, large writes and calls
// that wait for long-running work. Without it, clients that time out and retry would pile up large
// responses or log entries that no client wants. Other calls finish too quickly to cancel. The zero
// value is ready to use.
type Cancels struct {
	recent  recentCalls // the proxy asks for the stages of a call that it cancels
	lastID  atomic.Uint64
	mu      sync.Mutex
	cancels map[uint64]context.CancelFunc
}

// newID returns an ID for a caller that does not choose its own.
func (c *Cancels) newID() uint64 { return c.lastID.Add(1) }

// await returns a context for one call. It ends on Cancel, or after timeout unless that is 0. A call
// that already has a context may get a nested one; Cancel ends both.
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

// begin gives a read its own context, which ends when the caller's timeout does.
func (c *Cancels) begin(id uint64, r read) read {
	left := callerTimeout(r.call)
	if left > 0 {
		left = max(left-time.Since(r.began), time.Nanosecond)
	}
	r.arrival = c.isolate(id, r.arrival, left)
	return r
}

// isolate returns a copy of a call's arrival with a context that can be cancelled. Answering
// the call ends that context.
func (c *Cancels) isolate(id uint64, shared *arrival, timeout time.Duration) *arrival {
	own := *shared
	own.ctx, own.long = c.await(shared.ctx, id, timeout), c
	own.reply = func(call *consensusv1.Call, answer *consensusv1.Answer) {
		c.Cancel(id)
		shared.reply(call, answer)
	}
	return &own
}

// callerTimeout returns how long the caller waits for the answer, or 0 if that is unknown.
func callerTimeout(call *consensusv1.Call) time.Duration {
	return time.Duration(call.GetTimeoutMs()) * time.Millisecond
}

// Cancel ends a call's context. It ignores unknown and answered calls.
func (c *Cancels) Cancel(id uint64) {
	c.mu.Lock()
	cancel := c.cancels[id]
	delete(c.cancels, id)
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}
