package fanout

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory"
)

const (
	// freeBytes is how much a stream may buffer even if no memory is free, so that small events are never delayed.
	freeBytes = 16 << 10
	// The size of a turn follows the client's speed: it doubles when a client that reads has used one up, and drops to a
	// quarter when the stream has had to yield. Slow clients therefore hold little, and fast ones rarely register again.
	turnBytesFirst, turnBytesLeast, turnBytesMost = 512 << 10, pieceBytes, 4 << 20
	// turnsLeast is the number of the largest turns that fit into the memory for catching up.
	turnsLeast = 8
)

// turns is one stream's use of the Server's Memory. It implements watch.Memory. The stream's lock guards it.
type turns struct {
	stream *clientStream
	// queue has granted the current or last turn, whose size is granted. credit is its unused part.
	queue           *memory.Queue
	granted, credit int64
	// bytes is the size of the next turn, or 0 before the first. The turn is at least as large as largest, the largest
	// delivery since the last one began. A revision that needs Memory.Large counts only if it was refused.
	bytes, largest int64
	// waiting is true while the stream is in the queue for a turn, and sending while its task may be blocked on the client.
	waiting, sending bool
}

// Admit charges the events unless another stream has done so.
func (t *turns) Admit(events *wire.Events, need watch.Need) bool {
	c, ok := events.Charge.(*charge)
	if !ok {
		return true
	}
	if !c.admitted {
		if queue := t.pay(c.bytes, need); queue != nil {
			c.admit(queue)
		} else {
			t.stream.server.reclaimSoon()
		}
	}
	// A stream that has got its large revision must not wait for that of others again.
	if memory := t.stream.server.config.Memory; !c.admitted || c.bytes <= memory.Live.Capacity() {
		t.largest = max(t.largest, c.bytes)
	}
	return c.admitted
}

// pay takes memory for a delivery and returns its queue, or nil if there is none.
func (t *turns) pay(bytes int64, need watch.Need) *memory.Queue {
	memory := t.stream.server.config.Memory
	switch {
	case int64(need.BufferedBytes)+bytes <= freeBytes:
		memory.Live.Take(bytes)
		return memory.Live
	case need.Live && bytes <= memory.Live.Capacity() && memory.Live.TryAcquire(bytes):
		return memory.Live
	case t.queue == memory.Large: // such a turn is for one revision of one watch
		if need.Owed && bytes <= t.credit {
			t.credit -= bytes
			t.EndTurn()
			return memory.Large
		}
	case bytes <= t.credit:
		t.credit -= bytes
		return t.queue
	case need.Owed && bytes <= t.granted: // other watches of the stream have used its part of the turn
		t.queue.Take(bytes - t.credit)
		t.credit = 0
		return t.queue
	}
	if queue := t.queueFor(bytes); queue.TryAcquire(bytes) {
		return queue
	}
	if t.bytes > 0 && t.stream.outgoing.proven() {
		t.bytes = min(2*t.bytes, turnBytesMost)
	}
	return nil
}

// queueFor returns the queue in which the stream takes a turn of the given size.
func (t *turns) queueFor(bytes int64) *memory.Queue {
	switch memory := t.stream.server.config.Memory; {
	case bytes > memory.Live.Capacity():
		return memory.Large
	case t.stream.outgoing.proven():
		return memory.CatchUp
	default:
		return memory.FirstTurns
	}
}

// Turn begins a turn if memory is free, and otherwise queues for one. A stream queues only when its client has read
// most of the last turn, so that memory goes to clients that are ready for it.
func (t *turns) Turn(bufferedBytes int) bool {
	switch {
	case t.credit > 0:
		return true
	case t.waiting || t.sending:
		return false
	}
	if t.bytes == 0 {
		t.bytes = turnBytesFirst
	}
	t.bytes = max(min(t.bytes, t.stream.server.config.Memory.CatchUp.Capacity()/turnsLeast), turnBytesLeast)
	cost := max(t.bytes, t.largest)
	queue := t.queueFor(cost)
	if queue.TryAcquire(cost) {
		t.begin(queue, cost)
		return true
	}
	if int64(bufferedBytes) <= t.bytes/2 {
		t.waiting = true
		go t.await(t.stream.grpc.Context(), queue, cost)
	}
	return false
}

// await waits for a turn and resumes the stream's watches in it.
func (t *turns) await(ctx context.Context, queue *memory.Queue, cost int64) {
	cs := t.stream
	client := cs.server.config.Memory.ClientOf(ctx)
	cs.server.awaiting.Add(1)
	defer cs.server.awaiting.Add(-1)
	cs.server.reclaimSoon()
	if queue.Acquire(ctx, memory.Claim{Client: client, Cost: cost, Throttled: true}) != nil {
		return
	}
	cs.mu.Lock()
	t.waiting = false
	t.begin(queue, cost)
	if cs.closed || !cs.core.Resume() {
		t.EndTurn()
	} else {
		cs.settle(false) //nolint:contextcheck // streams to hubs are shared
	}
	cs.mu.Unlock()
}

// begin starts a turn that queue has granted.
func (t *turns) begin(queue *memory.Queue, bytes int64) {
	t.queue, t.granted, t.credit, t.largest = queue, bytes, bytes, 0
}

// EndTurn returns the credit.
func (t *turns) EndTurn() {
	if t.credit > 0 {
		t.queue.Release(t.credit)
		t.credit = 0
	}
}

// shorten makes the next turn smaller.
func (t *turns) shorten() { t.bytes = max(t.bytes/4, turnBytesLeast) }
