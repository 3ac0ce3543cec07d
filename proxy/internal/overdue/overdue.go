// Package overdue holds the memory of responses that clients are slow to read.
package overdue

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/fair"
)

// CheckInterval is the interval at which the holders of large responses check their clients.
const CheckInterval = 250 * time.Millisecond

// Queue holds the responses that clients are slow to read, those of reads and of watches alike. It is blocked while a
// response that it has no room for keeps other clients waiting. Every holder then closes its connection if the client has
// stopped reading, because the clients that stopped first are the ones that fill it. It is safe for concurrent use.
type Queue struct {
	*fair.Queue

	// Evicted counts the connections that were closed.
	Evicted prometheus.Counter

	blockedAt atomic.Pointer[time.Time]
	onBlock   atomic.Pointer[func()]
}

// New returns a Queue that holds its responses in queue.
func New(queue *fair.Queue) *Queue {
	return &Queue{Queue: queue, Evicted: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "holdfast_proxy_slow_readers_closed_total",
		Help: "Client connections closed because they did not read a large response while other clients waited for its memory.",
	})}
}

// Admit takes bytes if they are free, and reports whether it did. Unlike other queues, an empty one does not
// exceed its capacity.
func (o *Queue) Admit(bytes int64) bool { return bytes <= o.Capacity() && o.TryAcquire(bytes) }

// Block records that other clients wait for a response of the given size that was not admitted. The caller repeats it every
// CheckInterval for as long as that lasts. A response above the capacity is ignored, because no closed connection makes room for it.
func (o *Queue) Block(bytes int64, now time.Time) {
	if bytes > o.Capacity() {
		return
	}
	o.blockedAt.Store(&now)
	if notify := o.onBlock.Load(); notify != nil {
		(*notify)()
	}
}

// Blocked reports whether Block has been called recently.
func (o *Queue) Blocked(now time.Time) bool {
	at := o.blockedAt.Load()
	return at != nil && now.Sub(*at) <= 2*CheckInterval
}

// OnBlock sets a function that each Block calls, for holders that do not check their clients all the time. It must not block.
func (o *Queue) OnBlock(notify func()) { o.onBlock.Store(&notify) }
