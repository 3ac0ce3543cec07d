package batch

import (
	"errors"
	"sync/atomic"
	"time"
)

// ReopenAfter is the minimum interval between attempts to open a stream. Without it, every call would try
// again to open a stream to a peer that refuses them.
const ReopenAfter = 20 * time.Millisecond

// errHolderClosed is returned by Stream after Close.
var errHolderClosed = errors.New("batch: closed")

// Holder maintains the stream to one peer and reopens it after a failure. All methods are safe for
// concurrent use.
type Holder[Q any, A Answer] struct {
	open func() (*Stream[Q, A], error)
	// stream is the most recently opened stream. It is atomic so that calls need no lock while it
	// is healthy.
	stream atomic.Pointer[Stream[Q, A]]

	// lock guards the fields below. It is held while a stream opens, and a mutex would stop simulated time.
	lock chan struct{}
	// opened is when the last attempt to open a stream finished. err is the error from that attempt
	// or from the stream that it opened.
	opened time.Time
	err    error
	closed bool
}

// NewHolder returns a Holder with no stream yet. The open function is never called concurrently and
// must enforce its own short timeout.
func NewHolder[Q any, A Answer](open func() (*Stream[Q, A], error)) *Holder[Q, A] {
	return &Holder[Q, A]{open: open, lock: make(chan struct{}, 1)}
}

// Live returns the current stream and whether it is healthy. It does not block.
func (h *Holder[Q, A]) Live() (*Stream[Q, A], bool) {
	stream := h.stream.Load()
	return stream, stream != nil && stream.Err() == nil
}

// Stream returns a healthy stream, blocking to open one if necessary. Within ReopenAfter of the
// last attempt, it immediately returns the error of that attempt or of its stream. A stream that
// breaks later than that is reopened without delay.
func (h *Holder[Q, A]) Stream() (*Stream[Q, A], error) {
	if stream, ok := h.Live(); ok {
		return stream, nil
	}
	h.lock <- struct{}{}
	defer func() { <-h.lock }()
	if h.closed {
		return nil, errHolderClosed
	}
	if stream := h.stream.Load(); stream != nil {
		err := stream.Err()
		if err == nil {
			return stream, nil
		}
		h.stream.Store(nil)
		h.err = err
	}
	if h.err != nil && time.Since(h.opened) < ReopenAfter {
		return nil, h.err
	}
	stream, err := h.open()
	h.opened, h.err = time.Now(), err
	if err != nil {
		return nil, err
	}
	h.stream.Store(stream)
	return stream, nil
}

// Close closes the stream. Later calls to Stream fail.
func (h *Holder[Q, A]) Close() {
	h.lock <- struct{}{}
	stream := h.stream.Swap(nil)
	h.closed = true
	<-h.lock
	if stream != nil {
		stream.Close()
	}
}
