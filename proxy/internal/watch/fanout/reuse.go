package fanout

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/network/codec"
)

// eventBuffers holds the buffers of hubs' responses and of encoded events. With values of several kilobytes, they would
// otherwise be most of a proxy's garbage.
var eventBuffers = &codec.Pool{}

// reusedLeast is the size that events need for each of their watches for their buffer to be reused. Every stream
// must then learn when gRPC has written them, which costs more than a smaller buffer does.
const reusedLeast = 4 << 10

// encodePiece returns charged events. With reuse, their buffer is reused after the last Release, so a stream that
// passes them to gRPC must hold them until gRPC has written them, or call preventReuse.
func encodePiece(revisions []*feedv1.Revision, previous bool, copiedMax int, reuse bool) *wire.Events {
	var pool *codec.Pool
	if reuse {
		pool = eventBuffers
	}
	events := wire.EncodeEvents(revisions, previous, copiedMax, pool)
	c := &charge{bytes: int64(events.Size(0, events.Len()))}
	if events.Charge = c; reuse {
		c.reusable.Store(events)
	}
	return events
}

// reusable reports whether the buffer of the events will be reused.
func reusable(events *wire.Events) bool {
	c, charged := events.Charge.(*charge)
	return charged && c.reusable.Load() != nil
}

// preventReuse leaves the buffers of the events to the garbage collector. The caller must hold the events.
func preventReuse(events []*wire.Events) {
	for _, e := range events {
		if c, charged := e.Charge.(*charge); charged {
			c.reusable.Store(nil)
		}
	}
}

// reusedResponseMax is the largest response whose buffer is reused. It cannot contain a revision that events borrow from.
const reusedResponseMax = borrowedLeast / 4

// responseCodec decodes the responses of one stream from a hub into buffers that it reuses.
type responseCodec struct {
	encoding.CodecV2

	buffer []byte // of the last response
}

// Unmarshal implements encoding.CodecV2. The response is valid until recycle.
func (c *responseCodec) Unmarshal(data mem.BufferSlice, message any) error {
	response, ok := message.(*watchv1.HubResponse)
	size := data.Len()
	if !ok || !codec.Lent(size) || size > reusedResponseMax {
		return c.CodecV2.Unmarshal(data, message)
	}
	c.buffer = eventBuffers.Take(size)[:size]
	data.CopyTo(c.buffer)
	return response.UnmarshalVTUnsafe(c.buffer)
}

// recycle returns the buffer of the last response to the pool.
func (c *responseCodec) recycle() {
	if c.buffer != nil {
		eventBuffers.Put(new(c.buffer))
		c.buffer = nil
	}
}
