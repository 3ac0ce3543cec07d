package wire

import (
	"fmt"
	"math"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/network/codec"
)

// Frame is a gRPC message that is passed through without decoding. A received frame owns its bytes.
// The bytes of a sent frame must not be modified afterwards. A frame may consist of several slices,
// because concatenated protobuf fields form a valid message.
type Frame struct {
	// Data is the whole message of a received frame, or the first part of a sent one.
	Data []byte
	// Shared follows Data when the frame is sent.
	Shared [][]byte
	// Buffers, if not nil, is the pool to which a large Data is returned after sending.
	Buffers *codec.Pool
	// Pooled, if set, is the whole message of a sent frame. gRPC frees it, so the frame can be sent only once.
	Pooled mem.BufferSlice
}

// MessageBytesMax is the size of the largest message that gRPC sends, less some bytes for WithTerm.
const MessageBytesMax = math.MaxInt32 - 1<<10

// Size returns the size of the message in bytes. It must not be called after the frame is sent.
func (f *Frame) Size() int { return len(f.Data) + f.Pooled.Len() + Parts(f.Shared).Size() }

// Counter counts bytes.
type Counter interface{ Add(bytes float64) }

// Codec is the server's gRPC codec. It passes a Frame through and delegates every other message to
// the wrapped codec.
type Codec struct {
	proto          encoding.CodecV2
	sent, received Counter
}

var _ encoding.CodecV2 = Codec{}

// NewCodec returns a Codec that wraps proto, normally encoding.GetCodecV2("proto"). It adds the
// size of every message to sent or received.
func NewCodec(proto encoding.CodecV2, sent, received Counter) Codec {
	return Codec{proto: proto, sent: sent, received: received}
}

// Name returns the wrapped codec's name, so that the content type is unchanged.
func (c Codec) Name() string { return c.proto.Name() }

// Marshal returns a Frame's slices without copying them, and encodes any other message with the
// wrapped codec.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	frame, ok := v.(*Frame)
	if !ok {
		out, err := c.proto.Marshal(v)
		if err != nil {
			return nil, fmt.Errorf("wire: %w", err)
		}
		c.sent.Add(float64(out.Len()))
		return out, nil
	}
	if frame.Pooled != nil {
		c.sent.Add(float64(frame.Pooled.Len()))
		return frame.Pooled, nil
	}
	out := make(mem.BufferSlice, 0, 1+len(frame.Shared))
	switch {
	case frame.Buffers != nil && codec.Lent(len(frame.Data)):
		out = append(out, mem.NewBuffer(new(frame.Data), frame.Buffers)) // copy the slice header so that the pool does not retain the frame
	case len(frame.Data) > 0:
		out = append(out, mem.SliceBuffer(frame.Data))
	}
	for _, part := range frame.Shared {
		if len(part) > 0 {
			out = append(out, mem.SliceBuffer(part))
		}
	}
	c.sent.Add(float64(out.Len()))
	return out, nil
}

// Unmarshal copies data into a Frame, because gRPC reclaims its buffers on return, and decodes any
// other message with the wrapped codec. That codec's error is returned unwrapped because gRPC sends
// it to the client.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.received.Add(float64(data.Len()))
	frame, ok := v.(*Frame)
	if !ok {
		return c.proto.Unmarshal(data, v)
	}
	frame.Data = data.Materialize()
	return nil
}
