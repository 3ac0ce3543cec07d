package fanout

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// freeBytes is how much a stream may buffer even if no memory is free, so that small events are never delayed.
	freeBytes = 16 << 10
	// The size of a turn follows the client's speed: it doubles when the stream has used one up, and drops to a quarter
	// when the stream has had to yield. Slow clients therefore hold little, and fast ones rarely register again.
	turnBytesFirst, turnBytesLeast, turnBytesMost = 512 << 10, pieceBytes, 4 << 20
	// turnsLeast is the number of the largest turns that fit into the memory for catching up.
	turnsLeast = 8
)

// turns is one stream's use of the Server's Memory. It implements watch.Memory. The stream's lock guards it.
type turns struct {
	stream *clientStream
	// credit is the unused part of the current turn.
	credit int64
	// bytes is the size of the next turn, or 0 before the first. The turn is at least as large as largest, the largest
	// delivery since the last one began.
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
	if t.largest = max(t.largest, c.bytes); c.admitted {
		return true
	}
	queue := t.pay(c.bytes, need)
	if queue == nil {
		t.stream.server.reclaimSoon()
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue, c.admitted = queue, true
	return true
}

// pay takes memory for a delivery and returns its queue, or nil if there is none.
func (t *turns) pay(bytes int64, need watch.Need) *fair.Queue {
	memory := t.stream.server.config.Memory
	switch {
	case int64(need.BufferedBytes)+bytes <= freeBytes:
		memory.Live.Take(bytes)
		return memory.Live
	case need.Live && memory.Live.TryAcquire(bytes):
		return memory.Live
	case bytes <= t.credit:
		t.credit -= bytes
		return memory.CatchUp
	case need.Owed:
		memory.CatchUp.Take(bytes - t.credit)
		t.credit = 0
		return memory.CatchUp
	case memory.CatchUp.TryAcquire(bytes):
		return memory.CatchUp
	}
	if t.bytes > 0 {
		t.bytes = min(2*t.bytes, turnBytesMost)
	}
	return nil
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
	queue := t.stream.server.config.Memory.CatchUp
	if t.bytes == 0 {
		t.bytes = turnBytesFirst
	}
	t.bytes = max(min(t.bytes, queue.Capacity()/turnsLeast), turnBytesLeast)
	cost := max(t.bytes, t.largest)
	if queue.TryAcquire(cost) {
		t.credit, t.largest = cost, 0
		return true
	}
	if int64(bufferedBytes) <= t.bytes/2 {
		t.waiting = true
		go t.await(t.stream.grpc.Context(), cost)
	}
	return false
}

// await waits for a turn and resumes the stream's watches in it.
func (t *turns) await(ctx context.Context, cost int64) {
	cs := t.stream
	memory := cs.server.config.Memory
	client, _ := memory.Origin(ctx)
	cs.server.awaiting.Add(1)
	defer cs.server.awaiting.Add(-1)
	cs.server.reclaimSoon()
	for memory.CatchUp.Acquire(ctx, fair.Claim{Client: client, Cost: cost}) != nil {
		if pauseBeforeRetry(ctx) != nil { // otherwise too many claims wait, and a watch must not fail for that
			return
		}
	}
	cs.mu.Lock()
	t.waiting, t.credit, t.largest = false, cost, 0
	if cs.closed || !cs.core.Resume() {
		t.EndTurn()
	} else {
		cs.settle(false) //nolint:contextcheck // streams to hubs are shared
	}
	cs.mu.Unlock()
}

// EndTurn returns the credit.
func (t *turns) EndTurn() {
	if t.credit > 0 {
		t.stream.server.config.Memory.CatchUp.Release(t.credit)
		t.credit = 0
	}
}

// shorten makes the next turn smaller.
func (t *turns) shorten() { t.bytes = max(t.bytes/4, turnBytesLeast) }
