// Package flowcontrol batches items on a stream using credit-based flow control instead of a timer.
//
// A gRPC send returns as soon as the message is buffered, so batching whatever queued during the
// previous send would produce batches of one. Instead, at most Window batches with items may be
// unacknowledged. An idle stream therefore sends immediately, and under load everything that queues
// during one round trip forms the next batch. On a link with a long round trip, small batches get more
// credit, so that a call does not wait for the acknowledgement of unrelated ones. Large batches get it too, up to
// the bytes that the link delivers in two round trips.
//
// A Lane handles one direction of a stream and the acknowledgements for the other direction:
//
//	sender goroutine:    batch, err := lane.Next(ctx); stream.Send(batch.Items, batch.Taken)
//	receiver goroutine:  on each message: lane.Taken(msg.taken); if it has items: lane.Received()
//	any goroutine:       lane.Put(item), or lane.PutLater(ctx, timeout, item)
//
// Acknowledgements are piggybacked on batches. One is sent alone only when Window received batches
// are unacknowledged, because the peer may then be out of credit. Sequential calls therefore cost
// one message in each direction. A message without items needs no credit, and the receiver does not
// count it.
package flowcontrol

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// Window is the maximum number of unacknowledged batches between near peers. One in flight and one
// behind it keep the receiver busy; more would only make batches smaller.
const Window = 2

// ErrFull is returned when an item is rejected because the queue is full.
var ErrFull = errors.New("credit: queue is full")

// ErrClosed is returned by Put, PutLater and Next after the lane is closed.
var ErrClosed = errors.New("credit: queue is closed")

// Limits sets the queue and batch sizes of a Lane. Every field except SmallBytes must be positive.
type Limits struct {
	// QueueItems is the maximum number of queued items.
	QueueItems int
	// QueueBytes limits the total size of queued items. An item is accepted if the total without it
	// is below the limit.
	QueueBytes int
	// SmallBytes is the size up to which an item is accepted regardless of QueueBytes. Only
	// QueueItems limits such items.
	SmallBytes int
	// BatchItems and BatchBytes limit one batch. An item larger than BatchBytes is sent alone.
	BatchItems int
	BatchBytes int
}

// Batch is the content of one stream message.
type Batch[T any] struct {
	// Items are in the order in which they were queued. A batch may have none, for example if it
	// carries only an acknowledgement.
	Items []T
	// Taken is the acknowledgement: the cumulative number of batches received from the peer.
	Taken uint64
}

// Lane is the send queue of one direction of a stream. It is safe for concurrent use, but only one
// goroutine at a time may call Next.
type Lane[T any] struct {
	limits Limits
	size   func(T) int

	mu         sync.Mutex
	queue      []T
	queueBytes int
	window     window
	received   uint64 // batches with items received from the peer
	marked     uint64 // last value of received that Next returned
	nudged     bool   // Nudge was called since the last batch
	closed     bool
	wake       chan struct{} // capacity 1; wakes Next
	freed      chan struct{} // closed when items leave the queue; nil if there are no waiters
}

// NewLane returns an empty Lane. size returns the size of an item in bytes.
func NewLane[T any](limits Limits, size func(T) int) *Lane[T] {
	return &Lane[T]{limits: limits, size: size, wake: make(chan struct{}, 1)}
}

// Put queues an item without blocking. It returns ErrFull if the queue is full and ErrClosed after
// Close.
func (l *Lane[T]) Put(item T) error {
	n := l.size(item)
	l.mu.Lock()
	switch {
	case l.closed:
		l.mu.Unlock()
		return ErrClosed
	case len(l.queue) >= l.limits.QueueItems || l.queueBytes >= l.limits.QueueBytes && n > l.limits.SmallBytes:
		l.mu.Unlock()
		return ErrFull
	}
	l.queue = append(l.queue, item)
	l.queueBytes += n
	ready := len(l.queue) == 1 && l.window.open(l.limits.BatchBytes)
	l.mu.Unlock()
	if ready {
		l.signal()
	}
	return nil
}

// PutLater queues an item, blocking while the queue is full. It returns ErrFull if ctx ends or no
// item leaves the queue for the timeout, and ErrClosed after Close.
func (l *Lane[T]) PutLater(ctx context.Context, timeout time.Duration, item T) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		l.mu.Lock()
		if l.freed == nil {
			l.freed = make(chan struct{})
		}
		freed := l.freed
		l.mu.Unlock()
		if err := l.Put(item); !errors.Is(err, ErrFull) {
			return err
		}
		select {
		case <-freed:
			timer.Reset(timeout)
		case <-timer.C:
			return ErrFull
		case <-ctx.Done():
			return ErrFull
		}
	}
}

// Taken records the peer's cumulative acknowledgement. It ignores a value that is stale or exceeds
// the number of batches sent.
func (l *Lane[T]) Taken(ack uint64) {
	l.mu.Lock()
	ready := l.window.acknowledge(ack) && len(l.queue) > 0
	l.mu.Unlock()
	if ready {
		l.signal()
	}
}

// Received records that a batch with items arrived from the peer. The next message acknowledges it.
func (l *Lane[T]) Received() {
	l.mu.Lock()
	l.received++
	due := l.received-l.marked >= Window
	l.mu.Unlock()
	if due {
		l.signal()
	}
}

// Nudge makes Next return a batch soon, even an empty one. Use it when the sender has other data to
// attach to a message.
func (l *Lane[T]) Nudge() {
	l.mu.Lock()
	l.nudged = true
	l.mu.Unlock()
	l.signal()
}

// Next blocks until there is something to send: items for which there is credit, an acknowledgement
// that is due, or a batch requested by Nudge. The caller owns the returned items. After Close, Next
// returns ErrClosed once the queue is empty or out of credit. It returns the context's error if ctx
// ends first.
func (l *Lane[T]) Next(ctx context.Context) (Batch[T], error) {
	for {
		if batch, ok, err := l.poll(); ok || err != nil {
			return batch, err
		}
		select {
		case <-l.wake:
		case <-ctx.Done():
			return Batch[T]{}, ctx.Err()
		}
	}
}

// Emptied stops counting the last batch returned by Next as unacknowledged. Call it when that batch is sent
// without its items, because the peer does not acknowledge an empty message. Only the caller of Next may call it.
func (l *Lane[T]) Emptied() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.window.undo()
}

func (l *Lane[T]) poll() (Batch[T], bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.queue) > 0 && l.window.open(l.limits.BatchBytes):
		batch := Batch[T]{Items: l.cut(), Taken: l.received}
		l.marked, l.nudged = l.received, false
		return batch, true, nil
	case l.received-l.marked >= Window || l.nudged:
		l.marked, l.nudged = l.received, false
		return Batch[T]{Taken: l.received}, true, nil
	case l.closed:
		return Batch[T]{}, false, ErrClosed
	}
	return Batch[T]{}, false, nil
}

// cut moves the next batch from the queue to the window and returns it. The caller holds the lock, and the
// queue is not empty.
func (l *Lane[T]) cut() []T {
	n, bytes := 0, 0
	for n < len(l.queue) && n < l.limits.BatchItems {
		size := l.size(l.queue[n])
		if n > 0 && bytes+size > l.limits.BatchBytes {
			break
		}
		bytes += size
		n++
	}
	items := l.queue[:n:n]
	if n == len(l.queue) {
		// The caller takes the whole slice. Size the next one for the current load.
		l.queue = make([]T, 0, n)
	} else {
		items = slices.Clone(items) // do not retain the remaining queue, which may be much larger
		clear(l.queue[:n])
		l.queue = l.queue[n:]
	}
	l.queueBytes -= bytes
	l.window.add(bytes)
	l.signalCapacity()
	return items
}

// signalCapacity wakes the goroutines blocked in PutLater. The caller holds the lock.
func (l *Lane[T]) signalCapacity() {
	if l.freed != nil {
		close(l.freed)
		l.freed = nil
	}
}

// Queued returns the number of queued items.
func (l *Lane[T]) Queued() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue)
}

// QueuedBytes returns the size of the queued items.
func (l *Lane[T]) QueuedBytes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queueBytes
}

// Close rejects further items and unblocks Next and PutLater.
func (l *Lane[T]) Close() {
	l.mu.Lock()
	l.closed = true
	l.signalCapacity()
	l.mu.Unlock()
	l.signal()
}

func (l *Lane[T]) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}
