package fetch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// This file charges the responses that a proxy holds to the process's memory budget.
//
// gRPC takes a unary response as a whole, so the proxy holds it until the client has read it. A Response reserves its
// size in a fair queue, and returns the memory part by part as gRPC writes it. A response that
// exceeds its queue's capacity is sent alone.
// Package unsent keeps a client that reads slowly from blocking the others.

// MediumBytesMax is the size up to which responses have the first of three queues, so that values and short lists never
// wait for long lists.
const MediumBytesMax = 1 << 20

const (
	// Responses of up to pageBytesMax have their own queue, so that paged lists never wait for huge ones.
	pageBytesMax = 8 << 20
	// Each queue may hold 1/share of the process's budget.
	mediumShare, pageShare, largeShare, overdueShare = 8, 16, 4, 2
	// unreservedShare applies to the memory limit; see BeginUnreserved.
	unreservedShare = 8
)

// Budget is the memory for the responses of one proxy. It is safe for concurrent use.
type Budget struct {
	// Tracker follows the responses in transit, including those of watches.
	Tracker *unsent.Tracker

	memory               *memory.Budget
	medium, pages, large *memory.Queue
	buffers              *codec.Pool
	// crowd counts the calls that wait for a medium response.
	crowd atomic.Int64
	// unreserved is what the reads between BeginUnreserved and EndUnreserved may fetch.
	unreserved atomic.Int64
}

// NewBudget returns a Budget within memory. Sent parts go to pool, which may be nil.
func NewBudget(memory *memory.Budget, pool *codec.Pool) *Budget {
	size := memory.Size()
	return &Budget{
		memory:  memory,
		buffers: pool,
		medium:  memory.Queue("medium_responses", size/mediumShare),
		pages:   memory.Queue("page_responses", size/pageShare),
		large:   memory.Queue("large_responses", size/largeShare),
		Tracker: &unsent.Tracker{
			Overdue:       memory.Queue("overdue_responses", size/overdueShare),
			MovedBytesMax: memory.Limit() / 4, // the next response may take the other three quarters
			Evicted: prometheus.NewCounter(prometheus.CounterOpts{
				Name: "holdfast_proxy_slow_readers_closed_total",
				Help: "Client connections closed because they did not read a large response " +
					"while other clients waited for its memory.",
			}),
		},
	}
}

// Collectors returns the budget's metrics.
func (b *Budget) Collectors() []prometheus.Collector {
	return []prometheus.Collector{b.medium, b.pages, b.large, b.Tracker.Overdue, b.Tracker.Evicted}
}

// Memory returns the budget of the process.
func (b *Budget) Memory() *memory.Budget { return b.memory }

// place returns the queue for a response of the given size.
func (b *Budget) place(bytes int64) *memory.Queue {
	switch {
	case bytes <= MediumBytesMax:
		return b.medium
	case bytes <= pageBytesMax:
		return b.pages
	default:
		return b.large
	}
}

// BeginUnreserved reports whether a read may fetch a medium response without a reservation. If so, the caller must call
// EndUnreserved when it has arrived. It may not while others wait for such memory, or if the responses of all such
// reads could take more than 1/unreservedShare of the memory limit. It takes no lock.
func (b *Budget) BeginUnreserved() bool {
	if b.crowd.Load() > 0 {
		return false
	}
	if b.unreserved.Add(MediumBytesMax) > b.memory.Limit()/unreservedShare {
		b.EndUnreserved()
		return false
	}
	return true
}

// EndUnreserved undoes a successful BeginUnreserved.
func (b *Budget) EndUnreserved() { b.unreserved.Add(-MediumBytesMax) }

// Discard takes ownership of a response that will not be sent.
func (b *Budget) Discard(data []byte) { b.buffers.Put(&data) }

// TryReserve is Reserve, but returns nil instead of waiting.
func (b *Budget) TryReserve(claim memory.Claim) *Response {
	queue := b.place(claim.Cost)
	if !queue.TryAcquire(claim.Cost) {
		return nil
	}
	return &Response{budget: b, client: claim.Client, queue: queue, reserved: claim.Cost}
}

// Reserve waits for the memory of a response of about claim.Cost bytes. It returns the errors of
// memory.Queue.Acquire. Otherwise the caller must call Release.
func (b *Budget) Reserve(ctx context.Context, claim memory.Claim) (*Response, error) {
	r := &Response{budget: b, client: claim.Client, queue: b.place(claim.Cost), reserved: claim.Cost}
	if r.queue == b.medium {
		b.crowd.Add(1)
		defer b.crowd.Add(-1)
	}
	if err := stage.Acquire(ctx, r.queue, claim); err != nil {
		return nil, err
	}
	return r, nil
}

// Adopt charges a response that exists already and cannot be fetched again, such as that of a write. It does not wait,
// and so it counts as overdue at once and takes no place in a queue from a read. The caller must call Release.
func (b *Budget) Adopt(data []byte) *Response {
	r := &Response{budget: b, queue: b.Tracker.Overdue, adopted: true}
	r.Fill(data)
	return r
}

// Response is one response and its reservation. Fill builds it, or Resize and Append, and Send may then be called
// concurrently, once for each call that it answers. A stream uses SendPage instead.
type Response struct {
	budget *Budget
	client memory.Client

	// Once the response is built, mu guards the fields below and the parts.
	mu       sync.Mutex
	parts    []*part
	queue    *memory.Queue
	reserved int64
	held     int64 // the size of the parts that have users
	// adopted is set if it counts as overdue without having waited for room there.
	adopted bool
	// streamedSince is the time of the first SendPage, and zero again after Release.
	streamedSince time.Time
}

type part struct {
	data []byte
	// users counts the deliveries that have yet to send it, and the Response until its Release.
	users int
	// untracked is set if gRPC may use the data after that, so that its buffer cannot be reused.
	untracked bool
}

// Resize adjusts the reservation to the exact size. It reports false if that would mean waiting. A response that is
// up to an eighth larger than its reservation keeps it, because fetching it again would cost more.
func (r *Response) Resize(bytes int64) bool {
	if r.queue == r.budget.large || bytes <= pageBytesMax+pageBytesMax/8 {
		if r.shrink(bytes); bytes <= r.reserved+r.reserved/8 {
			return true
		}
		if r.reserved >= r.queue.Capacity() { // it is alone in its queue already
			r.queue.Take(bytes - r.reserved)
			r.reserved = bytes
			return true
		}
	}
	r.shrink(0)
	queue := r.budget.place(bytes)
	if !queue.TryAcquire(bytes) {
		return false
	}
	r.queue, r.reserved = queue, bytes
	return true
}

func (r *Response) shrink(to int64) {
	if to < r.reserved {
		r.queue.Release(r.reserved - to)
		r.reserved = to
	}
}

// shrinkToHeld returns the memory of the parts that have no users.
func (r *Response) shrinkToHeld() {
	if r.streamedSince.IsZero() {
		r.shrink(r.held)
	}
}

// growToHeld takes the memory of parts that exceed the reservation, without waiting.
func (r *Response) growToHeld() {
	if r.held > r.reserved {
		r.queue.Take(r.held - r.reserved)
		r.reserved = r.held
	}
}

// tryOverdue moves the reservation to the overdue responses if they have room, and reports whether it is there.
func (r *Response) tryOverdue() bool {
	moved := r.budget.Tracker.Move(r.queue, r.reserved)
	if moved {
		r.queue = r.budget.Tracker.Overdue
	}
	return moved
}

// Fill takes ownership of the whole response, and adjusts the reservation to its size without waiting.
func (r *Response) Fill(data []byte) {
	r.Append(data)
	r.growToHeld()
	r.shrinkToHeld()
}

// Append adds a part and takes ownership of it.
func (r *Response) Append(data []byte) {
	r.parts = append(r.parts, &part{data: data, users: 1})
	r.held += int64(len(data))
}

// Release follows the last Send or SendPage, if any. It returns the memory that no call has yet to send.
func (r *Response) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.parts {
		r.drop(p)
	}
	r.parts, r.streamedSince = nil, time.Time{}
	r.shrinkToHeld()
}

// drop removes one user of a part.
func (r *Response) drop(p *part) {
	if p.users--; p.users > 0 {
		return
	}
	if !p.untracked {
		r.budget.buffers.Put(new(p.data))
	}
	r.held, p.data = r.held-int64(len(p.data)), nil
	r.shrinkToHeld()
}
