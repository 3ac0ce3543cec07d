// Package budget limits the memory of the large responses that a proxy holds.
//
// gRPC takes a unary response as a whole, so the proxy holds it until the client has read it. A Response reserves its
// size in a fair queue before any of it is fetched, and returns the memory part by part as gRPC writes it. A response that
// exceeds its queue's capacity is sent alone.
//
// A client that reads slowly must not block the others. After overdueAfter, its response moves to a separate allowance of
// the same size as the budget. While that is used up and other clients wait, connections that have read less than
// stalledBelow in the last stallWindow are closed. gRPC has no other way to drop a response that it has accepted.
package budget

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/buffers"
	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// Responses of up to pageBytesMax have 1/pageShare of the budget to themselves, so that paged lists never wait for huge ones.
	pageBytesMax = 8 << 20
	pageShare    = 5

	overdueAfter  = 2 * time.Second
	stallWindow   = 5 * time.Second
	stalledBelow  = 5 << 20
	checkInterval = 250 * time.Millisecond
)

// Budget is the memory for large responses of one proxy. It is safe for concurrent use.
type Budget struct {
	pages, large, overdue *fair.Queue
	buffers               *buffers.Pool
	evicted               prometheus.Counter
	// blockedAt is when an overdue response last found no allowance while other clients waited for its memory.
	blockedAt atomic.Pointer[time.Time]
}

// New returns a Budget of the given size. Sent parts go to pool, which may be nil.
func New(bytes int64, pool *buffers.Pool) *Budget {
	return &Budget{
		pages: fair.New("page_responses", bytes/pageShare), large: fair.New("large_responses", bytes-bytes/pageShare),
		overdue: fair.New("overdue_responses", bytes), buffers: pool,
		evicted: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_proxy_slow_readers_closed_total",
			Help: "Client connections closed because they did not read a large response while other clients waited for its memory.",
		}),
	}
}

// Collectors returns the budget's metrics.
func (b *Budget) Collectors() []prometheus.Collector {
	return []prometheus.Collector{b.pages, b.large, b.overdue, b.evicted}
}

// place returns the queue for a response of the given size, and its cost there.
func (b *Budget) place(bytes int64) (*fair.Queue, int64) {
	queue := b.large
	if bytes <= pageBytesMax {
		queue = b.pages
	}
	return queue, min(bytes, queue.Capacity())
}

// Reserve waits for the memory of a response of about claim.Cost bytes. It returns the errors of
// fair.Queue.Acquire. Otherwise the caller must call Send or Discard.
func (b *Budget) Reserve(ctx context.Context, claim fair.Claim) (*Response, error) {
	r := &Response{budget: b, client: claim.Client}
	r.queue, r.reserved = b.place(claim.Cost)
	claim.Cost = r.reserved
	if err := r.queue.Acquire(ctx, claim); err != nil {
		return nil, err
	}
	return r, nil
}

// Connection is the client connection that a response is sent on.
type Connection interface {
	// Closed reports whether the connection has ended. gRPC may then never free the parts.
	Closed() bool
	// Evict closes the connection.
	Evict()
	// Sent adds to the bytes of large responses that the connection has taken, and returns their total.
	Sent(bytes int64) (total int64)
}

// Response is one response and its reservation. Its methods must not be called concurrently.
type Response struct {
	budget *Budget
	client fair.Client
	conn   Connection
	parts  [][]byte

	// After Send, mu guards the fields below.
	mu       sync.Mutex
	queue    *fair.Queue
	reserved int64
	unsent   int64
	timer    *time.Timer
	// window is when the current stallWindow began, and sentBefore the connection's total then. stalled is the result
	// of the previous window.
	window     time.Time
	sentBefore int64
	stalled    bool
}

// Resize adjusts the reservation to the exact size. It reports false if that would mean waiting. A response that is
// up to an eighth larger than its reservation keeps it, because fetching it again would cost more.
func (r *Response) Resize(bytes int64) bool {
	if r.queue == r.budget.large || bytes <= pageBytesMax+pageBytesMax/8 {
		cost := min(bytes, r.queue.Capacity())
		if cost <= r.reserved {
			r.shrink(cost)
		}
		if cost <= r.reserved+r.reserved/8 {
			return true
		}
	}
	r.shrink(0)
	queue, cost := r.budget.place(bytes)
	if !queue.TryAcquire(cost) {
		return false
	}
	r.queue, r.reserved = queue, cost
	return true
}

func (r *Response) shrink(to int64) {
	if to < r.reserved {
		r.queue.Release(r.reserved - to)
		r.reserved = to
	}
}

// Append adds a part and takes ownership of it.
func (r *Response) Append(part []byte) { r.parts = append(r.parts, part) }

// Discard releases a response that will not be sent.
func (r *Response) Discard() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shrink(0)
}

// Send returns the parts for gRPC, which releases the reservation as it frees them.
func (r *Response) Send(conn Connection) mem.BufferSlice {
	r.mu.Lock()
	defer r.mu.Unlock()
	out, pool := make(mem.BufferSlice, len(r.parts)), &partPool{r.budget.buffers, r}
	runtime.AddCleanup(pool, (*Response).Discard, r) // gRPC may drop the parts of a cancelled call without freeing them
	for i, part := range r.parts {
		if !mem.IsBelowBufferPoolingThreshold(cap(part)) { // gRPC does not return smaller ones
			r.unsent += int64(len(part))
		}
		out[i] = mem.NewBuffer(&part, pool)
	}
	r.parts = nil
	r.shrink(r.unsent)
	began := time.Now()
	r.conn, r.window, r.sentBefore = conn, began, conn.Sent(0)
	r.timer = time.AfterFunc(checkInterval, func() {
		if r.check(time.Since(began)) {
			r.budget.evicted.Inc()
			conn.Evict()
		}
	})
	return out
}

// check applies the rules for slow clients, and reports whether to close the connection.
func (r *Response) check(elapsed time.Duration) (evict bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b, now := r.budget, time.Now()
	switch {
	case r.reserved == 0, r.conn.Closed():
		r.shrink(0)
		return false
	case r.queue == b.overdue, elapsed < overdueAfter:
	case b.overdue.TryAcquire(r.reserved):
		r.queue.Release(r.reserved)
		r.queue = b.overdue
	case r.queue.OthersWait(r.client):
		b.blockedAt.Store(&now)
	}
	if sent := r.conn.Sent(0); now.Sub(r.window) >= stallWindow {
		r.window, r.sentBefore, r.stalled = now, sent, sent-r.sentBefore < stalledBelow
	}
	if blocked := b.blockedAt.Load(); r.stalled && blocked != nil && now.Sub(*blocked) <= 2*checkInterval {
		r.shrink(0)
		return true
	}
	r.timer.Reset(checkInterval)
	return false
}

// partPool is the mem.BufferPool to which gRPC returns the parts of a response.
type partPool struct {
	*buffers.Pool
	response *Response
}

// Put releases the part's share of the reservation.
func (p *partPool) Put(part *[]byte) {
	r, bytes := p.response, int64(len(*part))
	p.Pool.Put(part)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conn.Sent(bytes)
	r.unsent -= bytes
	if r.shrink(r.unsent); r.reserved == 0 {
		r.timer.Stop()
	}
}
