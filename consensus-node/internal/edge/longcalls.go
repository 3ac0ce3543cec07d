package edge

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// longCalls are reads that may touch many keys, large writes, and what waits for work of any length, each with an id by which its caller gives it up.
// Otherwise clients that lose patience and come again would have the node make ever more large answers at a time, or fill the log, for nobody. The
// others are over before anybody could. The zero value is ready.
type longCalls struct {
	lastID  atomic.Uint64
	mu      sync.Mutex
	cancels map[uint64]context.CancelFunc
}

// newID gives an id, where the callers do not choose them.
func (l *longCalls) newID() uint64 { return l.lastID.Add(1) }

// await gives a call a context of its own. It ends after the timeout, if that is not 0, and with end. A call that has one already may get another
// within that.
func (l *longCalls) await(parent context.Context, id uint64, timeout time.Duration) context.Context {
	var ctx context.Context
	var cancel context.CancelFunc
	if timeout > 0 {
		ctx, cancel = context.WithTimeout(parent, timeout)
	} else {
		ctx, cancel = context.WithCancel(parent)
	}
	l.mu.Lock()
	if l.cancels == nil {
		l.cancels = map[uint64]context.CancelFunc{}
	}
	if outer := l.cancels[id]; outer != nil {
		inner := cancel
		cancel = func() { inner(); outer() }
	}
	l.cancels[id] = cancel
	l.mu.Unlock()
	return ctx
}

// begin gives a read such a context, for the time that the caller still waits.
func (l *longCalls) begin(id uint64, r read) read {
	left := waits(r.call)
	if left > 0 {
		left = max(left-time.Since(r.began), time.Nanosecond)
	}
	r.arrival = l.alone(id, r.arrival, left)
	return r
}

// alone gives one of the calls that came together an arrival with such a context. It ends with the answer too.
func (l *longCalls) alone(id uint64, shared *arrival, timeout time.Duration) *arrival {
	return &arrival{
		server: shared.server, ctx: l.await(shared.ctx, id, timeout), began: shared.began, long: l, onlooker: shared.onlooker,
		answer: func(call *consensusv1.Call, answer *consensusv1.Answer) {
			l.end(id)
			shared.answer(call, answer)
		},
	}
}

// waits is for how long the caller waits for the answer, 0 if that is not known.
func waits(call *consensusv1.Call) time.Duration {
	return time.Duration(call.GetTimeoutMs()) * time.Millisecond
}

// end ends the context of a call. Ids of other calls, and of those that were answered, mean nothing.
func (l *longCalls) end(id uint64) {
	l.mu.Lock()
	cancel := l.cancels[id]
	delete(l.cancels, id)
	l.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// waitingMax bounds the calls that wait for work of any length on this member. Each is one of the calls in flight, and those are for everybody.
const waitingMax = 1 << 10

// wait has what may take any time run, unless too many do already.
func (s *Server) wait(run func()) bool {
	select {
	case s.waiting <- struct{}{}:
		go func() {
			defer func() { <-s.waiting }()
			run()
		}()
		return true
	default:
		return false
	}
}
