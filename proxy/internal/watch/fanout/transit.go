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
	// transitBytesMax is the size in transit above which no further response is taken from the queue. gRPC would
	// block on it, and the stream could then no longer yield it.
	transitBytesMax = 64 << 10
	// overdueAfter is how long a response may be in transit before it makes room for waiting streams.
	overdueAfter = time.Second
	// A client has stopped if it has read nothing for as long as its last response takes at slowestBytesPerS, within these
	// bounds. It may be busy with that response.
	pauseLeast, pauseMost = 5 * time.Second, 30 * time.Second
	slowestBytesPerS      = 256 << 10
	// provenBytes is how much gRPC must have written before a client counts as one that reads. It is well above the
	// usual flow-control window, which a client takes without reading.
	provenBytes = 256 << 10
	// stepBytes is the size of the steps in which gRPC reports its progress.
	stepBytes = 64 << 10
	// trailerBytes is the least capacity of a buffer that gRPC returns to its pool.
	trailerBytes = 1<<10 + 1
)

// transit keeps a stream's large responses charged until gRPC has written them. gRPC cannot drop a response that it has
// accepted, except by closing the connection. The zero value is ready to use.
type transit struct {
	mu      sync.Mutex
	parcels []*parcel // oldest first
	bytes   int
	// lastBytes is the size of the last response that was written, and writtenBytes that of all.
	lastBytes    int
	writtenBytes int64
	// blocked is the task to wake when a response has been written, if any.
	blocked *task
	// drained is the connection's highest count so far. quietSince is when stopped first saw no progress, or zero.
	drained    int64
	quietSince time.Time
}

// parcel is one response in transit. It is the mem.BufferPool of the response's last byte.
type parcel struct {
	steps

	events []*wire.Events
	bytes  int
	seenAt time.Time // when moveOverdue first saw it
}

// steps is the mem.BufferPool of the other bytes.
type steps struct {
	mem.NopBufferPool

	transit *transit
}

// Put records that the client has read on.
func (s *steps) Put(*[]byte) {
	s.transit.mu.Lock()
	defer s.transit.mu.Unlock()
	s.transit.quietSince = time.Time{}
}

// wrap makes gRPC report when it has written the frame, and then releases the events. The frame must have shared parts.
func (t *transit) wrap(frame *wire.Frame, events []*wire.Events) {
	p := &parcel{steps: steps{transit: t}, events: slices.Clone(events), bytes: frame.Size()}
	out := append(make(mem.BufferSlice, 0, len(frame.Shared)+2), mem.SliceBuffer(frame.Data))
	trailer := make([]byte, 0, trailerBytes)
	unreported := 0
	for i, part := range frame.Shared {
		if last := len(part) - 1; i == len(frame.Shared)-1 {
			part, trailer = part[:last], append(trailer, part[last])
		}
		for ; len(part) > stepBytes; part = part[stepBytes:] {
			out = append(out, mem.NewBuffer(new(part[:stepBytes]), &p.steps))
		}
		if unreported += len(part); unreported > stepBytes && cap(part) >= trailerBytes {
			out, unreported = append(out, mem.NewBuffer(new(part), &p.steps)), 0
		} else {
			out = append(out, mem.SliceBuffer(part))
		}
	}
	*frame = wire.Frame{Pooled: append(out, mem.NewBuffer(&trailer, p))}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.parcels, t.bytes = append(t.parcels, p), t.bytes+p.bytes
}

// Put records that the response has been written.
func (p *parcel) Put(*[]byte) {
	t := p.transit
	t.mu.Lock()
	defer t.mu.Unlock()
	at := slices.Index(t.parcels, p)
	if at < 0 {
		return
	}
	release(p.events)
	t.parcels, t.bytes = slices.Delete(t.parcels, at, at+1), t.bytes-p.bytes
	t.lastBytes, t.quietSince = p.bytes, time.Time{}
	t.writtenBytes += int64(p.bytes)
	if t.blocked != nil {
		t.blocked.wake()
		t.blocked = nil
	}
}

// full reports whether the stream must wait before its next response. If so, it wakes the task when that may have changed.
func (t *transit) full(waiter *task) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.bytes <= transitBytesMax {
		return false
	}
	t.blocked = waiter
	return true
}

// proven reports whether the client has shown that it reads.
func (t *transit) proven() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.writtenBytes >= provenBytes
}

// abandon stops waiting for gRPC, which may drop the responses of a stream that has ended without freeing them.
func (t *transit) abandon() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.parcels {
		preventReuse(p.events) // gRPC may also still write them
		release(p.events)
	}
	t.parcels, t.bytes = nil, 0
}

// yield moves overdue responses out of the way of waiting streams. It closes the connection if the client has stopped
// reading while others wait for its responses, or for room among the overdue ones.
func (t *transit) yield(ctx context.Context, memory *Memory, now time.Time) (closed bool) {
	overdueBytes, stuckBytes := t.moveOverdue(memory, now)
	if overdueBytes == 0 {
		return false
	}
	blocks := stuckBytes > 0 && memory.awaited()
	if blocks {
		memory.Overdue.Block(stuckBytes, now)
	}
	_, conn := memory.Origin(ctx)
	if conn == nil || !t.stopped(conn.Drained(), now) || !blocks && !memory.Overdue.Blocked(now) {
		return false
	}
	t.abandon()
	memory.Overdue.Evicted.Inc()
	conn.Evict()
	return true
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

// stopped reports whether the client has stopped reading. drained is the result of Connection.Drained.
func (t *transit) stopped(drained int64, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.quietSince.IsZero() || drained > t.drained {
		t.drained, t.quietSince = max(drained, t.drained), now
	}
	return now.Sub(t.quietSince) >= min(max(time.Duration(t.lastBytes)*time.Second/slowestBytesPerS, pauseLeast), pauseMost)
}

func release(events []*wire.Events) {
	for _, e := range events {
		e.Release()
	}
}
