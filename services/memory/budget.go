package memory

import (
	"maps"
	"math"
	"sync"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

const (
	// A budget is half of the memory limit. The other half is for the key index, connections, and garbage that has not
	// been collected yet.
	limitShare = 2
	// defaultBytes is the budget of a process without a limit, and the least for which Scale leaves sizes unchanged.
	defaultBytes = 512 << 20
	mostBytes    = 4 << 30
	// Each queue may use 1/guaranteedShare of the budget whatever the others hold.
	guaranteedShare = 32
	// Scale never goes below 1/scaleLeast.
	scaleLeast = 16
	// waitingHolder names the memory of the claims that wait in a budget's queues.
	waitingHolder = "waiting_calls"
)

// Budget is the memory that one process allows for everything that grows with its load. It has two kinds of holders.
// Work that can wait claims its memory from a Queue. Work that must not wait, such as Raft, has a buffer whose size
// comes from Scale and whose use is reported with Track. The queues share what the buffers leave free.
//
// One holder often waits for another: a proxy reserves a response, and then the node in the same process needs memory to
// read it. So that this cannot deadlock, an empty queue grants one claim of any size, and each queue has a small
// guaranteed part. The holders together may exceed the budget by that much.
//
// A Budget is safe for concurrent use. A nil Budget has the default size, and its holders do not affect each other.
type Budget struct {
	size, limit int64

	mu      sync.Mutex // also guards the queues
	queues  []*Queue
	buffers []buffer
	waiting int // claims that wait in all queues
	first   int // index of the queue that was last offered free memory first
}

// buffer is a holder that never waits.
type buffer struct {
	name string
	held func() int64
}

// NewBudget returns the budget of a process with the given memory limit in bytes. 0 and math.MaxInt64 mean no limit.
func NewBudget(limit int64) *Budget {
	if limit <= 0 || limit == math.MaxInt64 {
		return &Budget{size: defaultBytes, limit: math.MaxInt64}
	}
	return &Budget{size: min(limit/limitShare, mostBytes), limit: limit}
}

// Size returns the budget in bytes.
func (b *Budget) Size() int64 {
	if b == nil {
		return defaultBytes
	}
	return b.size
}

// Limit returns the memory limit of the process, or math.MaxInt64 if it has none.
func (b *Budget) Limit() int64 {
	if b == nil {
		return math.MaxInt64
	}
	return b.limit
}

// Scale returns the size of a buffer whose usual size is bytes. It is smaller in proportion if the budget is below
// the default.
func (b *Budget) Scale(bytes int) int {
	share := min(1, max(float64(b.Size())/defaultBytes, 1.0/scaleLeast))
	return int(float64(bytes) * share)
}

// Queue adds a holder whose claims are in bytes. They wait while it would exceed its capacity or the budget is
// used up. A claim above the capacity is granted when the queue is empty. The name is its label in metrics.
func (b *Budget) Queue(name string, capacity int64) *Queue {
	if b == nil {
		b = NewBudget(0)
	}
	q := newQueue(b, name, max(capacity, 1))
	q.inBytes = true
	return q
}

// Track adds a holder that never waits. held returns the bytes that it holds now. It is called with the budget
// locked, so it must be quick and must not use the budget.
func (b *Budget) Track(name string, held func() int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffers = append(b.buffers, buffer{name, held})
}

// Held returns the bytes of each holder by its name.
func (b *Budget) Held() map[string]int64 {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	held := map[string]int64{}
	b.each(func(name string, bytes int64) { held[name] += bytes })
	return held
}

// Report returns the budget and its current holders for `holdfast status`, or nil for a nil Budget.
func (b *Budget) Report() *consensusv1.MemoryBudget {
	if b == nil {
		return nil
	}
	held := b.Held()
	maps.DeleteFunc(held, func(_ string, bytes int64) bool { return bytes == 0 })
	return &consensusv1.MemoryBudget{SizeBytes: b.size, HeldBytes: held}
}

func (b *Budget) each(visit func(name string, bytes int64)) {
	for _, q := range b.queues {
		visit(q.name, q.used)
		visit(waitingHolder, int64(q.heldBytes))
	}
	for _, buffer := range b.buffers {
		visit(buffer.name, buffer.held())
	}
}

// admits reports whether q may grant cost now.
func (b *Budget) admits(q *Queue, cost int64) bool {
	switch {
	case q.inBytes && q.used == 0:
		return true
	case q.used+cost > q.capacity:
		return false
	case !q.inBytes, q.used+cost <= b.size/guaranteedShare:
		return true
	}
	b.each(func(_ string, bytes int64) { cost += bytes })
	return cost <= b.size
}

// grant offers free memory to each queue. They take turns at being first.
func (b *Budget) grant() {
	if b.waiting == 0 {
		return
	}
	b.first++
	for i := range b.queues {
		b.queues[(b.first+i)%len(b.queues)].grant()
	}
}
