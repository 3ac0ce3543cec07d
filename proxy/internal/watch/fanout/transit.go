package fanout

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

const (
	// overdueAfter is how long a response may be in transit before it makes room for waiting streams.
	overdueAfter = time.Second
	// A client has stopped if it has read nothing for as long as a response takes at slowestBytesPerS, within these bounds.
	pauseLeast, pauseMost = 5 * time.Second, 30 * time.Second
	slowestBytesPerS      = 64 << 10
	// trailerBytes is the least capacity of a buffer that gRPC returns to its pool.
	trailerBytes = 1<<10 + 1
)

// transit keeps a stream's large responses charged until gRPC has written them. gRPC cannot drop a response that it has
// accepted, except by closing the connection. The zero value is ready to use.
type transit struct {
	mu      sync.Mutex
	parcels []*parcel // oldest first
	// drained is the connection's highest count so far. progressAt is when yield last saw it rise or saw a new oldest parcel.
	drained    int64
	progressAt time.Time
}

// parcel is one response in transit. It is the mem.BufferPool of the response's last byte.
type parcel struct {
	mem.NopBufferPool

	transit *transit
	events  []*wire.Events
	bytes   int
	seenAt  time.Time // when yield first saw it
}

// wrap makes gRPC report when it has written the frame, and then releases the events. The frame must have shared parts.
func (t *transit) wrap(frame *wire.Frame, events []*wire.Events) {
	p := &parcel{transit: t, events: slices.Clone(events), bytes: frame.Size()}
	out := append(make(mem.BufferSlice, 0, len(frame.Shared)+2), mem.SliceBuffer(frame.Data))
	trailer := make([]byte, 0, trailerBytes)
	for i, part := range frame.Shared {
		if last := len(part) - 1; i == len(frame.Shared)-1 {
			part, trailer = part[:last], append(trailer, part[last])
		}
		out = append(out, mem.SliceBuffer(part))
	}
	*frame = wire.Frame{Pooled: append(out, mem.NewBuffer(&trailer, p))}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.parcels = append(t.parcels, p)
}

// Put records that the response has been written.
func (p *parcel) Put(*[]byte) {
	t := p.transit
	t.mu.Lock()
	defer t.mu.Unlock()
	if at := slices.Index(t.parcels, p); at >= 0 {
		t.parcels = slices.Delete(t.parcels, at, at+1)
		release(p.events)
		t.progressAt = time.Time{}
	}
}

// abandon stops waiting for gRPC, which may drop the responses of a stream that has ended without freeing them.
func (t *transit) abandon() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.parcels {
		release(p.events)
	}
	t.parcels = nil
}

// yield moves overdue responses out of the way of waiting streams. It closes the connection if the client has stopped
// reading while others wait for its responses, or for room among the overdue ones.
func (t *transit) yield(ctx context.Context, memory *Memory, now time.Time) {
	overdueBytes, stuckBytes := t.moveOverdue(memory, now)
	if overdueBytes == 0 {
		return
	}
	blocks := stuckBytes > 0 && memory.CatchUp.Waiting() > 0
	if blocks {
		memory.Overdue.Block(stuckBytes, now)
	}
	_, conn := memory.Origin(ctx)
	if conn == nil || !t.stopped(conn.Drained(), overdueBytes, now) || !blocks && !memory.Overdue.Blocked(now) {
		return
	}
	t.abandon()
	memory.Overdue.Evicted.Inc()
	conn.Evict()
}

// moveOverdue returns the size of the overdue responses, and that of the last charge that it could not move, if any.
func (t *transit) moveOverdue(memory *Memory, now time.Time) (bytes int, stuckBytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.parcels {
		if p.seenAt.IsZero() {
			p.seenAt = now
		}
		if now.Sub(p.seenAt) < overdueAfter {
			continue
		}
		bytes += p.bytes
		for _, e := range p.events {
			if c, charged := e.Charge.(*charge); charged && !c.moveTo(memory.Overdue) {
				stuckBytes = c.bytes
				break
			}
		}
	}
	return bytes, stuckBytes
}

// stopped reports whether the client has stopped reading responses of the given size.
func (t *transit) stopped(drained int64, bytes int, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.progressAt.IsZero() || drained > t.drained {
		t.drained, t.progressAt = max(drained, t.drained), now
	}
	return now.Sub(t.progressAt) >= min(max(time.Duration(bytes)*time.Second/slowestBytesPerS, pauseLeast), pauseMost)
}

func release(events []*wire.Events) {
	for _, e := range events {
		e.Release()
	}
}
