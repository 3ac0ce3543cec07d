package batch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// cancelsWait is how long cancelled IDs wait for an outgoing batch before they are sent on their
// own. The delay also groups them, since clients that were served together time out together.
const cancelsWait = 10 * time.Millisecond

// Errors with which a call fails or is rejected. Test for them with errors.Is.
var (
	// ErrNotSent means that the call was never sent, so it is safe to retry elsewhere.
	ErrNotSent = errors.New("batch: stream ended before the call was sent")
	// ErrLost means that the stream ended after the call was sent. It may or may not have been
	// executed.
	ErrLost = errors.New("batch: stream ended before the response arrived")
	// ErrFull means that the call was rejected because too many calls are queued or in flight.
	ErrFull = errors.New("batch: too many calls in flight")
)

// Answer is the response to one call.
type Answer interface {
	// GetId returns the ID of the call.
	GetId() uint64
}

// Binding implements one protocol over an open stream. One goroutine calls Send and another calls
// Recv.
type Binding[Q any, A Answer] interface {
	// Send sends a batch. A batch without calls carries only the acknowledgement and any
	// cancellations. Ownership of the slice and the calls passes to the binding.
	Send(calls []Q, cancelled []uint64, taken uint64) error
	// Recv waits for a batch. A batch without answers carries only the acknowledgement.
	Recv() (answers []A, taken uint64, err error)
}

// Waiter receives the outcome of a call.
type Waiter[A Answer] interface {
	// Done is called once, from one of the stream's goroutines, and must not block. The error is
	// nil or wraps ErrNotSent or ErrLost.
	Done(answer A, err error)
}

// timedWaiter is a Waiter that learns when its call leaves the send queue.
type timedWaiter interface{ Departed(now stage.Time) }

// Limits bounds a Stream. QueueBytes also limits all unanswered calls, sent or not; calls of up to
// SmallBytes are exempt. An overloaded peer stops accepting batches, so without this limit small
// calls would queue behind large ones.
type Limits struct {
	flowcontrol.Limits
	// InFlight limits the number of unanswered calls, sent or not.
	InFlight int
}

// DefaultLimits returns the limits for one proxy: batches of up to 1 MiB (a larger call is sent
// alone) and enough calls in flight for tens of thousands of clients. The byte limit is half of
// what a node accepts from one proxy.
func DefaultLimits() Limits {
	return Limits{
		QueueItems: 32 << 10, QueueBytes: 32 << 20, SmallBytes: 1 << 10, BatchItems: 4 << 10, BatchBytes: 1 << 20,
		InFlight: 64 << 10,
	}
}

// Stream is one open stream. Create one with Open. All methods are safe for concurrent use.
type Stream[Q any, A Answer] struct {
	sendQueue *flowcontrol.Lane[*entry[Q, A]]
	binding   Binding[Q, A]
	limits    Limits
	setID     func(Q, uint64)
	cancel    context.CancelFunc
	done      chan struct{} // closed when the stream has ended and every call has completed
	ended     atomic.Bool   // true once err is set

	mu        sync.Mutex
	nextID    uint64
	waiting   map[uint64]*entry[Q, A]
	bytes     int // total size of the calls in waiting
	cancelled []uint64
	err       error
}

type entry[Q any, A Answer] struct {
	call   Q
	id     uint64
	bytes  int
	sent   bool
	gone   bool
	waiter Waiter[A]
}

// Open returns a Stream and starts its send and receive goroutines. They exit when the binding
// fails or Close is called. The cancel function must unblock the binding's Send and Recv. setID
// stores the ID that the stream assigns in a call.
func Open[Q any, A Answer](
	binding Binding[Q, A], cancel context.CancelFunc, limits Limits, setID func(call Q, id uint64),
) *Stream[Q, A] {
	s := &Stream[Q, A]{
		sendQueue: flowcontrol.NewLane(limits.Limits, func(e *entry[Q, A]) int { return e.bytes }),
		binding:   binding, limits: limits, setID: setID, cancel: cancel,
		done: make(chan struct{}), waiting: map[uint64]*entry[Q, A]{},
	}
	var loops sync.WaitGroup
	loops.Go(func() { s.fail(s.send()) })
	loops.Go(func() { s.fail(s.receive()) })
	go func() {
		loops.Wait()
		s.abandon()
		close(s.done)
	}()
	return s
}

// Go queues a call of approximately the given size and returns its ID. It does not block. It
// returns ErrFull if a limit is reached and ErrNotSent if the stream has ended; the waiter is then
// not called.
func (s *Stream[Q, A]) Go(call Q, bytes int, waiter Waiter[A]) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNotSent, s.err)
	}
	if len(s.waiting) >= s.limits.InFlight || s.bytes >= s.limits.QueueBytes && bytes > s.limits.SmallBytes {
		return 0, ErrFull
	}
	s.nextID++
	e := &entry[Q, A]{call: call, id: s.nextID, bytes: bytes, waiter: waiter}
	s.setID(call, e.id)
	// Queue under the lock so that IDs are sent in increasing order.
	if err := s.sendQueue.Put(e); err != nil {
		if errors.Is(err, flowcontrol.ErrFull) {
			return 0, ErrFull
		}
		return 0, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	s.waiting[e.id] = e
	s.bytes += bytes
	return e.id, nil
}

// forget removes an unanswered call. The caller must hold s.mu.
func (s *Stream[Q, A]) forget(e *entry[Q, A]) {
	delete(s.waiting, e.id)
	s.bytes -= e.bytes
}

// Cancel abandons a call. Its waiter is not called unless that is already under way. Cancel reports
// whether the call may have been sent; if not, it never will be. The peer may be executing a sent
// call, so it is notified with the next batch or after cancelsWait.
func (s *Stream[Q, A]) Cancel(id uint64) (sent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.waiting[id]
	if !ok {
		return true
	}
	s.forget(e)
	if e.sent {
		if s.cancelled = append(s.cancelled, id); len(s.cancelled) == 1 {
			time.AfterFunc(cancelsWait, s.sendCancels)
		}
	}
	e.gone = true
	return e.sent
}

// sendCancels flushes the cancelled IDs that no batch has carried yet.
func (s *Stream[Q, A]) sendCancels() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cancelled) > 0 {
		s.sendQueue.Nudge()
	}
}

// Withdraw removes a call that has not been sent; its waiter is not called. If the call may have
// been sent, Withdraw does nothing and returns true.
func (s *Stream[Q, A]) Withdraw(id uint64) (sent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.waiting[id]
	if !ok || e.sent {
		return true
	}
	s.forget(e)
	e.gone = true
	return false
}

// Err returns the error that ended the stream, or nil while it is open.
func (s *Stream[Q, A]) Err() error {
	if !s.ended.Load() { // lock-free fast path, taken by every call
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Close ends the stream and waits until every call has completed.
func (s *Stream[Q, A]) Close() {
	s.fail(errors.New("closed"))
	<-s.done
}

func (s *Stream[Q, A]) send() error {
	for {
		batch, err := s.sendQueue.Next(context.Background())
		if err != nil {
			return err
		}
		calls, cancelled := s.depart(batch.Items)
		if len(calls) == 0 && len(batch.Items) > 0 {
			s.sendQueue.Emptied()
		}
		if err := s.binding.Send(calls, cancelled, batch.Taken); err != nil {
			return fmt.Errorf("send: %w", err)
		}
	}
}

// depart marks entries as sent and returns their calls and the pending cancellations. It skips
// cancelled and withdrawn calls, which the caller may have retried elsewhere.
func (s *Stream[Q, A]) depart(entries []*entry[Q, A]) (calls []Q, cancelled []uint64) {
	if len(entries) > 0 {
		calls = make([]Q, 0, len(entries))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := stage.Now()
	for _, e := range entries {
		if !e.gone {
			if waiter, ok := e.waiter.(timedWaiter); ok {
				waiter.Departed(now)
			}
			e.sent = true
			calls = append(calls, e.call)
		}
	}
	cancelled, s.cancelled = s.cancelled, nil
	return calls, cancelled
}

func (s *Stream[Q, A]) receive() error {
	var waiters []Waiter[A]
	for {
		answers, taken, err := s.binding.Recv()
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		s.sendQueue.Taken(taken)
		if len(answers) == 0 {
			continue
		}
		s.sendQueue.Received()
		waiters = s.matched(waiters[:0], answers)
		for i, answer := range answers {
			if waiters[i] != nil {
				waiters[i].Done(answer, nil)
			}
		}
		clear(waiters)
	}
}

// matched appends the waiter of each answer to waiters, or nil if the call is no longer pending. It
// removes those calls from s.waiting.
func (s *Stream[Q, A]) matched(waiters []Waiter[A], answers []A) []Waiter[A] {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, answer := range answers {
		var waiter Waiter[A]
		if e := s.waiting[answer.GetId()]; e != nil {
			waiter = e.waiter
			s.forget(e)
		}
		waiters = append(waiters, waiter)
	}
	return waiters
}

// fail ends the stream. Only the first error is recorded.
func (s *Stream[Q, A]) fail(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
		s.ended.Store(true)
	}
	s.mu.Unlock()
	s.sendQueue.Close()
	s.cancel()
}

// abandon fails all remaining calls with ErrNotSent or ErrLost.
func (s *Stream[Q, A]) abandon() {
	s.mu.Lock()
	left, err := s.waiting, s.err
	s.waiting = map[uint64]*entry[Q, A]{}
	s.mu.Unlock()
	var none A
	for _, e := range left {
		why := ErrNotSent
		if e.sent {
			why = ErrLost
		}
		e.waiter.Done(none, fmt.Errorf("%w: %w", why, err))
	}
}
