package fanout

import (
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
)

const (
	// transitBytesMax is the size in transit above which no further response is taken from the queue. gRPC would
	// block on it, and the stream could then no longer yield it.
	transitBytesMax = 64 << 10
	// provenBytes is how much gRPC must have written before a client counts as one that reads. It is well above the
	// usual flow-control window, which a client takes without reading.
	provenBytes = 256 << 10
)

// outgoing holds the events of a stream's large responses while those are in transit.
type outgoing struct {
	memory *Memory
	conn   *unsent.Conn

	mu           sync.Mutex
	parcels      []*parcel
	bytes        int
	writtenBytes int64
	// blocked is the task to wake when a response has been written, if any.
	blocked *task
}

// parcel is one response in transit. It implements unsent.Owner.
type parcel struct {
	stream       *outgoing
	message      *unsent.Message
	events       []*wire.Events
	parts, bytes int
	departure    *departure // may be nil
}

// wrap makes the frame end the departure and release the events once it has been written.
func (o *outgoing) wrap(frame *wire.Frame, events []*wire.Events, departure *departure) {
	parts := append([][]byte{frame.Data}, frame.Shared...)
	p := &parcel{stream: o, events: slices.Clone(events), parts: len(parts), bytes: frame.Size(), departure: departure}
	o.mu.Lock()
	defer o.mu.Unlock()
	*frame = wire.Frame{}
	frame.Pooled, p.message = o.memory.Tracker.Send(o.conn, parts, p)
	o.parcels = append(o.parcels, p)
	o.bytes += p.bytes
}

// Written implements unsent.Owner.
func (p *parcel) Written(_, to int, abandoned bool) {
	if to < p.parts {
		return
	}
	p.departure.end(abandoned)
	if abandoned {
		preventReuse(p.events)
	}
	release(p.events)
	o := p.stream
	o.mu.Lock()
	defer o.mu.Unlock()
	o.parcels = slices.DeleteFunc(o.parcels, func(other *parcel) bool { return other == p })
	o.bytes -= p.bytes
	o.writtenBytes += int64(p.bytes)
	if o.blocked != nil {
		o.blocked.wake()
		o.blocked = nil
	}
}

// Yield implements unsent.Owner.
func (p *parcel) Yield() (stuckBytes int64, awaited bool) {
	memory := p.stream.memory
	for _, e := range p.events {
		if c, charged := e.Charge.(*charge); charged && !c.tryOverdue(memory.Tracker) {
			return c.bytes, memory.awaited()
		}
	}
	return 0, false
}

// full reports whether the stream must wait before its next response. If so, it wakes the task when that
// may have changed.
func (o *outgoing) full(waiter *task) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes <= transitBytesMax {
		return false
	}
	o.blocked = waiter
	return true
}

// proven reports whether the client has shown that it reads.
func (o *outgoing) proven() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writtenBytes >= provenBytes
}

// abandon stops waiting for gRPC, which may drop the responses of a stream that has ended.
func (o *outgoing) abandon() {
	o.mu.Lock()
	parcels := slices.Clone(o.parcels)
	o.mu.Unlock()
	for _, p := range parcels {
		p.message.Abandon()
	}
}

func release(events []*wire.Events) {
	for _, e := range events {
		e.Release()
	}
}
