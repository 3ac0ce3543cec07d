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

	changed sync.Cond // wakes take
}

func newQueue(messagesMax, bytesMax int) *queue {
	q := &queue{messagesMax: messagesMax, bytesMax: bytesMax}
	q.changed.L = &q.mu
	return q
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
	q.changed.Signal()
	return nil
}

// gap records that messages may have been missed.
func (q *queue) gap(cause Cause) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed && !slices.Contains(q.gaps, cause) {
		q.gaps = append(q.gaps, cause)
		q.changed.Signal()
	}
}

// take blocks until the queue is non-empty and returns all of its content. The caller reports the
// gaps before it delivers the messages. ok is false once the queue is closed and empty.
func (q *queue) take() (gaps []Cause, items []Message, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.gaps) == 0 && len(q.items) == 0 {
		if q.closed {
			return nil, nil, false
		}
		q.changed.Wait()
	}
	gaps, items = q.gaps, q.items
	q.gaps, q.items, q.bytes = nil, nil, 0
	return gaps, items, true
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
	q.changed.Signal()
}
