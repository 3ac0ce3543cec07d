package bus

import (
	"slices"
	"sync"
)

// queue is a bounded FIFO queue of messages and gap notifications with a single consumer. It serves
// as the NATS send queue and as the queue of an in-memory subscription.
type queue struct {
	messagesMax, bytesMax int

	mu     sync.Mutex
	items  []Message
	bytes  int
	gaps   []Cause // not yet reported; bounded because each cause appears at most once
	closed bool

	wake chan struct{} // holds a token when the queue may be non-empty
}

func newQueue(messagesMax, bytesMax int) *queue {
	return &queue{messagesMax: messagesMax, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// put appends a message, or returns ErrFull or ErrClosed.
func (q *queue) put(m Message) error {
	bytes := size(m.bytes())
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return ErrClosed
	case len(q.items) >= q.messagesMax, q.bytes+bytes > q.bytesMax:
		return ErrFull
	}
	q.items = append(q.items, m)
	q.bytes += bytes
	q.wakeLocked()
	return nil
}

// gap records that messages may have been missed.
func (q *queue) gap(cause Cause) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed && !slices.Contains(q.gaps, cause) {
		q.gaps = append(q.gaps, cause)
		q.wakeLocked()
	}
}

func (q *queue) wakeLocked() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take blocks until the queue is non-empty and returns all of its content. The caller reports the
// gaps before it delivers the messages. ok is false once the queue is closed and empty.
func (q *queue) take() (gaps []Cause, items []Message, ok bool) {
	for {
		q.mu.Lock()
		if len(q.gaps) > 0 || len(q.items) > 0 {
			gaps, items = q.gaps, q.items
			q.gaps, q.items, q.bytes = nil, nil, 0
			q.mu.Unlock()
			return gaps, items, true
		}
		closed := q.closed
		q.mu.Unlock()
		if closed {
			return nil, nil, false
		}
		<-q.wake
	}
}

// close closes the queue. If discard is set, its content is dropped; otherwise take can still
// return it.
func (q *queue) close(discard bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if discard {
		q.items, q.gaps, q.bytes = nil, nil, 0
	}
	q.wakeLocked()
}
