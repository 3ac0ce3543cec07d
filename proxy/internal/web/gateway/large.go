package gateway

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	protoreflect "google.golang.org/protobuf/reflect/protoreflect"

	"github.com/holdfastdb/holdfast/proxy/internal/web/gateway/transcode"
)

// decodedBytesMax is the size up to which grpc-gateway converts a response. With small keys, that takes ten
// times its size.
const decodedBytesMax = 16 << 10

// largeResponse is a response that stays encoded, and charged to the memory budget, until its JSON is written.
type largeResponse struct {
	data   mem.BufferSlice
	schema protoreflect.MessageDescriptor
	// streamed is true for a message of a stream, and jsonBytes is then the size of its JSON.
	streamed  bool
	jsonBytes int
}

// convert passes the JSON, between two texts, to write in pieces.
func (l *largeResponse) convert(before, after string, write func([]byte) error) error {
	if l.streamed {
		before += `{"result":`
		after = "}" + after
	}
	return transcode.JSON(before, l.schema, l.data, after, write)
}

// receiver decodes a small response, and leaves a large one to its exchange. It implements apiclient.Receiver.
type receiver struct {
	exchange *exchange
	response proto.Message
	streamed bool
}

// Receive implements apiclient.Receiver.
func (r receiver) Receive(data mem.BufferSlice) error {
	if data.Len() <= decodedBytesMax {
		return proto.Unmarshal(data.Materialize(), r.response)
	}
	large := &largeResponse{data: data, schema: r.response.ProtoReflect().Descriptor(), streamed: r.streamed}
	if r.streamed {
		err := large.convert("", "", func(piece []byte) error {
			large.jsonBytes += len(piece)
			return nil
		})
		if err != nil {
			return err
		}
	}
	data.Ref()
	r.exchange.large = large
	return nil
}

// exchangeConn passes each response to a receiver. The context of a call must have an exchange.
type exchangeConn struct{ conn grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c exchangeConn) Invoke(ctx context.Context, method string, in, out any, opts ...grpc.CallOption) error {
	to := receiver{exchange: ctx.Value(exchangeKey{}).(*exchange), response: out.(proto.Message)}
	return c.conn.Invoke(ctx, method, in, to, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c exchangeConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := c.conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, err
	}
	return exchangeStream{stream, ctx.Value(exchangeKey{}).(*exchange)}, nil
}

type exchangeStream struct {
	grpc.ClientStream
	exchange *exchange
}

// RecvMsg implements grpc.ClientStream.
func (s exchangeStream) RecvMsg(out any) error {
	return s.ClientStream.RecvMsg(receiver{exchange: s.exchange, response: out.(proto.Message), streamed: true})
}
