package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/overdue"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

// reclaimInterval is the interval at which slow streams are asked for their memory while others wait for it.
const reclaimInterval = 250 * time.Millisecond

// Memory is the part of the process's budget that holds the events of all client streams.
type Memory struct {
	// Live holds the events of watches that have caught up. No stream waits here, so that these events never queue
	// behind a catch-up.
	Live *fair.Queue
	// Streams wait for their turns in the next three. FirstTurns serves a stream until its client has shown that it reads,
	// and CatchUp from then on, so that clients that have never read delay none that does. Large holds the revisions that
	// exceed Live's capacity, one at a time.
	FirstTurns, CatchUp, Large *fair.Queue
	// Overdue takes over the responses that gRPC has accepted and a client is slow to read.
	Overdue *overdue.Queue
	// Origin returns the client of a stream and its connection, which may be nil.
	Origin func(context.Context) (fair.Client, Connection)
}

// NewMemory adds the queues for events to the budget of a process. overdue and origin are the fields of those names.
func NewMemory(budget *fair.Budget, overdue *overdue.Queue, origin func(context.Context) (fair.Client, Connection)) *Memory {
	quarter := budget.Size() / 4
	return &Memory{
		Live: budget.Queue("watch_events", quarter), FirstTurns: budget.Queue("watch_first_turns", quarter/2).Alternate(),
		CatchUp: budget.Queue("watch_catch_up", quarter), Large: budget.Queue("large_revisions", quarter),
		Overdue: overdue, Origin: origin,
	}
}

// awaited reports whether any stream waits for a turn.
func (m *Memory) awaited() bool {
	return m.FirstTurns.Waiting() > 0 || m.CatchUp.Waiting() > 0 || m.Large.Waiting() > 0
}

// Connection is the client connection of a stream. package budget describes its methods.
type Connection interface {
	Drained() int64
	Evict()
}

// charge is the memory of events that any number of streams share. It implements wire.Charge.
type charge struct {
	bytes int64
	users atomic.Int64
	// reusable is nil, or the events whose buffer is reused after the last Release.
	reusable atomic.Pointer[wire.Events]
	// admitted is true once a stream has paid for the events. Only the goroutine that delivers them uses it.
	admitted bool

	mu    sync.Mutex
	queue *fair.Queue // nil before admission and after the last Release
}

// admit records that queue has been paid for the events.
func (c *charge) admit(queue *fair.Queue) {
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

// moveTo transfers the charge to overdue, and reports false if that has no room for it.
func (c *charge) moveTo(to *overdue.Queue) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queue == nil || c.queue == to.Queue {
		return true
	}
	if !to.Admit(c.bytes) {
		return false
	}
	c.queue.Release(c.bytes)
	c.queue = to.Queue
	return true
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
	if cs.transit.yield(cs.grpc.Context(), cs.server.config.Memory, now) { // a stream of the JSON API has no socket to close
		cs.finish(status.Error(codes.Unavailable, "holdfast: the client has stopped reading its watch responses"))
	}
}
