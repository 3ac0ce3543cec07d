// Package codec encodes what the services say to each other.
//
// The bytes are protobuf's, as of gRPC's own codec, so each side may have either. That one encodes by reflection, copies each field that it
// decodes, and takes (and clears) a megabyte for a message of 33 KB. This one uses the generated methods and the buffers of package buffers,
// and what it decodes shares one copy of the message, unless that is Kept or a Carrier: whoever appends to a field of bytes must clip it first, and whoever
// keeps a small part of a large message clones it.
package codec

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"

	"github.com/holdfastdb/holdfast/services/buffers"
)

// Encoder is a message that encodes itself: a generated one, or one that stands for it.
type Encoder interface {
	SizeVT() int
	// MarshalToSizedBufferVT fills a buffer of that size from its end, and tells how much it took.
	MarshalToSizedBufferVT(buffer []byte) (int, error)
}

type decoder interface {
	UnmarshalVTUnsafe(message []byte) error
}

// Kept is a message of which small parts are kept for long: each has bytes of its own when it is decoded.
type Kept interface {
	Kept()
	UnmarshalVT(message []byte) error
}

// Carrier is a message around payloads that its sender made for it alone, and that its receiver only passes on: the answers to clients. Where
// the codec has a pool for them, they go there once they are encoded, and come from there when they are decoded.
type Carrier interface {
	// MovePayloads replaces each payload by what move makes of it. All else in the message has memory of its own afterwards.
	MovePayloads(move func(payload []byte) []byte)
}

// Codec is for grpc.ForceServerCodecV2 and grpc.ForceCodecV2. Messages without the generated methods (etcd's) go to gRPC's codec.
type Codec struct {
	encoding.CodecV2
	buffers  *buffers.Pool
	payloads *buffers.Pool // may be nil
}

// New makes a codec. payloads is the pool for those of Carriers, or nil. With one, a Carrier that was encoded has lost its payloads.
func New(payloads *buffers.Pool) Codec {
	return Codec{CodecV2: encoding.GetCodecV2(grpcproto.Name), buffers: cmp.Or(payloads, &buffers.Pool{}), payloads: payloads}
}

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(message any) (mem.BufferSlice, error) {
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
			carrier.MovePayloads(slices.Clip) // who gives one back gives all its room away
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

// carrier gives a message of so many bytes as a Carrier, nil if it is none, and tells whether its payloads are of the pool.
func (c Codec) carrier(message any, size int) (carrier Carrier, lent bool) {
	carrier, ok := message.(Carrier)
	return carrier, ok && c.payloads != nil && buffers.Lent(size)
}

func (c Codec) lend(payload []byte) []byte { return append(c.payloads.Take(len(payload)), payload...) }

func (c Codec) giveBack(payload []byte) []byte {
	if buffers.Lent(len(payload)) {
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
