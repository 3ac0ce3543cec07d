// Package codec is the gRPC codec for messages between services.
//
// It produces standard protobuf, so either side may use gRPC's default codec instead. The default
// codec encodes by reflection, copies every decoded field, and takes (and zeroes) a 1 MiB buffer
// for a 33 KB message. This codec uses the generated methods and a Pool.
//
// The fields of a decoded message alias a single copy of the encoded bytes, unless the message
// implements Kept or Carrier. Clip a bytes field before appending to it, and clone a small field
// before retaining it, or it keeps the whole message alive.
package codec

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// Encoder is a message that can encode itself: a generated message or a substitute for one.
type Encoder interface {
	SizeVT() int
	// MarshalToSizedBufferVT fills a buffer of SizeVT bytes from the end and returns the number of
	// bytes written.
	MarshalToSizedBufferVT(buffer []byte) (int, error)
}

type decoder interface {
	UnmarshalVTUnsafe(message []byte) error
}

// Kept marks a message whose small fields are retained for a long time. Decoding copies each field
// into its own allocation.
type Kept interface {
	Kept()
	UnmarshalVT(message []byte) error
}

// Carrier is a message that wraps client responses: payloads that the sender allocated for this
// message only and that the receiver only forwards. If the codec has a payload pool, it returns the
// payloads to the pool after encoding and allocates them from the pool when decoding.
type Carrier interface {
	// MovePayloads replaces each payload with the result of move. Afterwards no other field of the
	// message aliases the encoded bytes.
	MovePayloads(move func(payload []byte) []byte)
}

// Codec is a codec for grpc.ForceServerCodecV2 and grpc.ForceCodecV2. It delegates messages without
// the generated methods, such as etcd's, to gRPC's default codec.
type Codec struct {
	encoding.CodecV2
	buffers  *Pool
	payloads *Pool // may be nil
}

// New returns a Codec. payloads is the pool for Carrier payloads and may be nil. If it is set,
// encoding a Carrier may remove its payloads.
func New(payloads *Pool) Codec {
	return Codec{CodecV2: encoding.GetCodecV2(grpcproto.Name), buffers: cmp.Or(payloads, &Pool{}), payloads: payloads}
}

// Marshal implements encoding.CodecV2. A message of type mem.BufferSlice is already encoded.
func (c Codec) Marshal(message any) (mem.BufferSlice, error) {
	if encoded, ok := message.(mem.BufferSlice); ok {
		return encoded, nil
	}
	m, ok := message.(Encoder)
	if !ok {
		return c.CodecV2.Marshal(message)
	}
	size := m.SizeVT()
	if size == 0 {
		return nil, nil
	}
	buffer := c.buffers.Take(size)[:size]
	if _, err := m.MarshalToSizedBufferVT(buffer); err != nil {
		return nil, wrap(err)
	}
	if carrier, lent := c.carrier(message, size); lent {
		carrier.MovePayloads(c.giveBack)
	}
	return mem.BufferSlice{mem.NewBuffer(&buffer, c.buffers)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (c Codec) Unmarshal(data mem.BufferSlice, message any) error {
	m, ok := message.(decoder)
	if !ok {
		return c.CodecV2.Unmarshal(data, message)
	}
	decode := m.UnmarshalVTUnsafe
	if kept, ok := message.(Kept); ok {
		decode = kept.UnmarshalVT
	}
	size := data.Len()
	carrier, lent := c.carrier(message, size)
	if !lent {
		err := decode(data.Materialize())
		if carrier != nil {
			carrier.MovePayloads(slices.Clip) // or pooling a payload would also reuse the bytes that follow it
		}
		return wrap(err)
	}
	whole := c.buffers.Take(size)[:size]
	data.CopyTo(whole)
	if err := decode(whole); err != nil {
		return wrap(err)
	}
	carrier.MovePayloads(c.lend)
	c.buffers.Put(&whole)
	return nil
}

// carrier returns message as a Carrier, or nil if it is not one, and reports whether a message of
// this size uses pooled payloads.
func (c Codec) carrier(message any, size int) (carrier Carrier, lent bool) {
	carrier, ok := message.(Carrier)
	return carrier, ok && c.payloads != nil && Lent(size)
}

func (c Codec) lend(payload []byte) []byte { return append(c.payloads.Take(len(payload)), payload...) }

func (c Codec) giveBack(payload []byte) []byte {
	if Lent(len(payload)) {
		c.payloads.Put(new(payload))
	}
	return nil
}

func wrap(err error) error {
	if err != nil {
		return fmt.Errorf("codec: %w", err)
	}
	return nil
}
