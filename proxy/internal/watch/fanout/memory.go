package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
)

// reclaimInterval is the interval at which slow streams are asked for their memory while others wait for it.
const reclaimInterval = 250 * time.Millisecond

// Memory is the part of the process's budget that holds the events of all client streams.
type Memory struct {
	// Live holds the events of watches that have caught up. No stream waits here, so that these events never queue
	// behind a catch-up.
	Live *memory.Queue
	// Streams wait for their turns in the next three. FirstTurns serves a stream until its client has shown that it reads,
	// and CatchUp from then on, so that clients that have never read delay none that does. Large holds the revisions that
	// exceed Live's capacity, one at a time.
	FirstTurns, CatchUp, Large *memory.Queue
	// Tracker follows the responses in transit.
	Tracker *unsent.Tracker
	// ClientOf and ConnOf return the client of a stream and its connection.
	ClientOf func(context.Context) memory.Client
	ConnOf   func(context.Context) *unsent.Conn
}

// NewMemory adds the queues for events to the budget of a process. The caller must set ClientOf and ConnOf.
func NewMemory(budget *memory.Budget, tracker *unsent.Tracker) *Memory {
	quarter := budget.Size() / 4
	return &Memory{
		Live: budget.Queue("watch_events", quarter), FirstTurns: budget.Queue("watch_first_turns", quarter/2).Alternate(),
		CatchUp: budget.Queue("watch_catch_up", quarter), Large: budget.Queue("large_revisions", quarter),
		Tracker: tracker,
	}
}

// awaited reports whether any stream waits for a turn.
func (m *Memory) awaited() bool {
	return m.FirstTurns.Waiting() > 0 || m.CatchUp.Waiting() > 0 || m.Large.Waiting() > 0
}

// charge is the memory of events that any number of streams share. It implements wire.Charge.
type charge struct {
	bytes int64
	users atomic.Int64
	// reusable is nil, or the events whose buffer is reused after the last Release.
	reusable atomic.Pointer[wire.Events]
	// admitted is true once a stream has paid for the events. Only the goroutine that delivers them uses it.
	admitted bool
	// arrival is nil while tracing is off.
	arrival *arrival

	mu    sync.Mutex
	queue *memory.Queue // nil before admission and after the last Release
}

// admit records that queue has been paid for the events.
func (c *charge) admit(queue *memory.Queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue, c.admitted = queue, true
}

// Hold adds a user.
func (c *charge) Hold() { c.users.Add(1) }

// Release removes a user, and returns the memory after the last one.
func (c *charge) Release() {
	if c.users.Add(-1) > 0 {
		return
	}
	if events := c.reusable.Swap(nil); events != nil {
		events.Recycle(eventBuffers)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queue != nil {
		c.queue.Release(c.bytes)
		c.queue = nil
	}
}

// tryOverdue moves the charge to the overdue responses, and reports false if they have no room for it.
func (c *charge) tryOverdue(tracker *unsent.Tracker) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queue != nil && tracker.Move(c.queue, c.bytes) {
		c.queue = tracker.Overdue
	}
	return c.queue == nil || c.queue == tracker.Overdue
}

// reclaimSoon schedules reclaim, unless it is scheduled already.
func (s *Server) reclaimSoon() {
	if !s.reclaiming.Swap(true) {
		time.AfterFunc(reclaimInterval, s.reclaim)
	}
}

// reclaim takes memory back from slow streams, and repeats for as long as any stream waits for a turn.
func (s *Server) reclaim() {
	now := time.Now()
	for _, stream := range s.Streams() {
		stream.cs.yield(now)
	}
	if s.reclaiming.Store(false); s.awaiting.Load() > 0 {
		s.reclaimSoon()
	}
}

// yield gives up the stream's memory if its client is slow.
func (cs *clientStream) yield(now time.Time) {
	cs.mu.Lock()
	yielded := !cs.closed && cs.core.Yield(now)
	if yielded {
		cs.turns.shorten()
		cs.settle(false)
	}
	cs.mu.Unlock()
	if yielded {
		cs.task.wake()
	}
}
