// Package memory shares a limited resource, such as memory or CPU slots, among clients.
//
// A Queue grants claims at once while they fit. Otherwise they wait, and are granted in the order of
// self-clocked fair queuing: each identity gets the same total cost, however many claims it has waiting,
// and its connections share that equally. A cheap claim overtakes expensive ones, but only for as long as its
// connection has been granted less, so no claim starves.
//
// A Budget is the memory of one process, which its queues and buffers share.
package memory

import (
	"container/heap"
	"container/list"
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/invariants"
)

// ErrRefused is returned for a claim that may not wait any longer. The text is etcd's. So is the code:
// etcd returns this error without a status, which gRPC reports as Unknown.
var ErrRefused = status.Error(codes.Unknown, rpctypes.ErrTooManyRequests.Error())

const (
	// heldBytesMax is the memory of a queue's waiting claims from which it refuses more, in the default budget.
	heldBytesMax = 256 << 20
	// smallRequestBytes is the size up to which a request adds little to the memory of its connection.
	smallRequestBytes = 2 << 10
	// waiterBytes is the memory of a waiting call without its request: a goroutine and a gRPC stream.
	waiterBytes = 16 << 10
	// A connection has not filled a queue if it holds less than 1/lightShare of an equal part.
	lightShare = 4
)

// Client identifies the origin of a claim. A client without an identity uses its connection for both.
type Client struct{ Identity, Connection uint64 }

// Claim is a request for part of a Queue's capacity.
type Claim struct {
	Client
	// Cost is the amount, which must be positive. It may exceed the capacity only in the queue of a Budget.
	Cost int64
	// HeldBytes is the memory that the caller holds while it waits.
	HeldBytes int
	// Timeout, if not 0, is the longest wait.
	Timeout time.Duration
	// Throttled means that the caller accepts no further work from the claim's source while it waits. Such a
	// claim is not refused because too many wait.
	Throttled bool
}

// Queue is a weighted semaphore that serves its waiters fairly. It is safe for concurrent use.
type Queue struct {
	*metrics
	budget   *Budget // its lock guards the fields after the blank line
	name     string
	capacity int64
	inBytes  bool // false for a queue from NewQueue, which has a Budget of its own

	used      int64
	clock     int64 // the highest tag that has been granted
	due       flowHeap
	waiting   int
	heldBytes int
	// flows has the clients with waiting claims, and connections their number for each identity.
	flows       map[Client]*flow
	connections map[uint64]int64
	// arrivals has the waiters, oldest first, if the queue alternates. newestNext is true if the last one is served next.
	arrivals   *list.List
	newestNext bool
}

// NewQueue returns a Queue with the given capacity. The name is its label in metrics.
func NewQueue(name string, capacity int64) *Queue { return newQueue(NewBudget(0), name, capacity) }

func newQueue(b *Budget, name string, capacity int64) *Queue {
	q := &Queue{budget: b, name: name, capacity: capacity, flows: map[Client]*flow{}, connections: map[uint64]int64{}}
	q.metrics = newMetrics(name, q)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues = append(b.queues, q)
	return q
}

// Alternate makes the queue grant every second claim to the waiter that arrived last, and the others in the fair order.
// It suits claims that may hold the queue for long: a client then does not wait for all of an earlier burst, and the
// burst still advances. It must be called before the first claim, and returns q.
func (q *Queue) Alternate() *Queue {
	q.arrivals = list.New()
	return q
}

// Name returns the queue's label in metrics and traces.
func (q *Queue) Name() string { return q.name }

// Capacity returns the highest total cost of the claims that the queue grants together.
func (q *Queue) Capacity() int64 { return q.capacity }

// TryAcquire takes cost if it is free and no claim waits, and reports whether it did.
func (q *Queue) TryAcquire(cost int64) bool {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	return q.take(cost)
}

// Take takes cost even if it is not free, for work that must not wait. The caller must Release it.
func (q *Queue) Take(cost int64) {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	q.used += cost
}

func (q *Queue) take(cost int64) bool {
	free := q.waiting == 0 && q.budget.admits(q, cost)
	if free {
		q.used += cost
	}
	return free
}

// Acquire waits until the claim is granted, and the caller must then Release its cost. It returns
// ErrRefused if too many claims wait or the claim times out, and a gRPC status if ctx ends.
func (q *Queue) Acquire(ctx context.Context, claim Claim) error {
	w, err := q.enqueue(claim)
	if w == nil {
		return err
	}
	began := time.Now()
	defer func() { q.waited.Observe(time.Since(began).Seconds()) }()
	var timeout <-chan time.Time
	if claim.Timeout != 0 {
		timeout = time.After(claim.Timeout)
	}
	select {
	case <-w.granted:
		return nil
	case <-timeout:
		q.refused.Inc()
		err = ErrRefused
	case <-ctx.Done():
		err = status.FromContextError(ctx.Err()).Err()
	}
	q.withdraw(w)
	return err
}

// enqueue returns no waiter if the claim is granted or refused at once.
func (q *Queue) enqueue(claim Claim) (*waiter, error) {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	if q.take(claim.Cost) {
		return nil, nil
	}
	if !q.mayWait(claim) {
		q.refused.Inc()
		return nil, ErrRefused
	}
	f := q.flows[claim.Client]
	if f == nil {
		f = &flow{start: q.clock}
		q.flows[claim.Client] = f
		q.connections[claim.Identity]++
		heap.Push(&q.due, f)
	}
	w := &waiter{Claim: claim, granted: make(chan struct{})}
	w.element = f.waiters.PushBack(w)
	if q.arrivals != nil {
		w.arrival = q.arrivals.PushBack(w)
	}
	q.schedule(f)
	q.waiting++
	q.budget.waiting++
	q.heldBytes += claim.HeldBytes + waiterBytes
	f.heldBytes += claim.HeldBytes + waiterBytes
	q.grant()
	return w, nil
}

// mayWait reports whether there is memory for one more waiting claim. Once the queue is full, the connections that
// have filled it are refused. The others have a reserve, and beyond it may each add one small request.
func (q *Queue) mayWait(claim Claim) bool {
	held := int64(q.heldBytes)
	full := max(int64(q.budget.Scale(heldBytesMax)), q.budget.size/2)
	reserve := max(full, q.budget.limit/4)/2*3 - full
	f := q.flows[claim.Client]
	switch {
	case held < full, claim.Throttled:
		return true
	case f == nil && claim.HeldBytes <= smallRequestBytes:
		return true
	case f != nil && int64(f.heldBytes) >= full/int64(len(q.flows))/lightShare:
		return false
	case q.connections[claim.Identity] > 0: // the other half of the reserve is for other identities
		return held < full+reserve/2
	}
	return held < full+reserve
}

// withdraw undoes a claim, which may have been granted meanwhile.
func (q *Queue) withdraw(w *waiter) {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	select {
	case <-w.granted:
		q.used -= w.Cost
	default:
		q.remove(w)
	}
	q.budget.grant()
}

// Release returns cost to the queue. It may be part of what was acquired.
func (q *Queue) Release(cost int64) {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	if invariants.Enabled && cost > q.used {
		panic(fmt.Sprintf("invariant violated: %d released to the queue %s, which holds %d", cost, q.name, q.used))
	}
	q.used -= cost
	q.budget.grant()
}

// Waiting returns the number of claims that wait.
func (q *Queue) Waiting() int {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	return q.waiting
}

// OthersWait reports whether a claim of another client than the given one waits.
func (q *Queue) OthersWait(than Client) bool {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	return len(q.flows) > 1 || len(q.flows) == 1 && q.flows[than] == nil
}

// Used returns the cost that has been acquired and not released.
func (q *Queue) Used() int64 {
	q.budget.mu.Lock()
	defer q.budget.mu.Unlock()
	return q.used
}

// grant grants claims in the order of their tags, or as Alternate describes, until one does not fit.
func (q *Queue) grant() {
	for len(q.due) > 0 {
		f := q.due[0]
		w := f.oldest()
		if q.newestNext {
			w = q.arrivals.Back().Value.(*waiter)
		}
		if !q.budget.admits(q, w.Cost) {
			return
		}
		if !q.newestNext {
			q.clock = max(q.clock, f.tag)
			f.start = q.clock
		}
		q.used, q.newestNext = q.used+w.Cost, q.arrivals != nil && !q.newestNext
		q.remove(w)
		close(w.granted)
	}
}

// schedule sets when a flow's oldest claim is due.
func (q *Queue) schedule(f *flow) {
	w := f.oldest()
	f.tag = f.start + w.Cost*q.connections[w.Identity]
	heap.Fix(&q.due, f.index)
}

func (q *Queue) remove(w *waiter) {
	f := q.flows[w.Client]
	f.waiters.Remove(w.element)
	f.heldBytes -= w.HeldBytes + waiterBytes
	if q.arrivals != nil {
		q.arrivals.Remove(w.arrival)
	}
	q.budget.waiting--
	q.waiting, q.heldBytes = q.waiting-1, q.heldBytes-w.HeldBytes-waiterBytes
	if f.waiters.Len() > 0 {
		q.schedule(f)
		return
	}
	heap.Remove(&q.due, f.index)
	delete(q.flows, w.Client)
	if q.connections[w.Identity]--; q.connections[w.Identity] == 0 {
		delete(q.connections, w.Identity)
	}
}
