// Package inprocess connects a gRPC client to the proxy's services within the process. Unlike package
// direct it encodes each message, because the proxy's handlers work on encoded frames.
package inprocess

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/read"
	"github.com/holdfastdb/holdfast/services/direct"
)

// Conn is a grpc.ServiceRegistrar and a grpc.ClientConnInterface for the services registered on it.
type Conn struct {
	direct         *direct.Conn
	client, server side
}

// New returns a Conn whose handlers use codec and accept requests of up to requestBytesMax.
func New(codec encoding.CodecV2, requestBytesMax int) *Conn {
	return &Conn{
		direct: direct.New("proxy"),
		client: side{codec: encoding.GetCodecV2(grpcproto.Name)}, server: side{codec, requestBytesMax},
	}
}

// Close cancels all calls and waits for their handlers.
func (c *Conn) Close() { c.direct.Close() }

type streamCopiesKey struct{}

// WithStreamCopies returns a context whose streams reserve copies for each response, from before it is decoded until
// the next RecvMsg. A unary call takes them from its handler's context instead; see read.WithCopies.
func WithStreamCopies(ctx context.Context, copies read.Copies) context.Context {
	return context.WithValue(ctx, streamCopiesKey{}, copies)
}

// encoded is the one message type that is passed over the direct.Conn.
type encoded struct{ data mem.BufferSlice }

// side is the client's or the server's end.
type side struct {
	codec        encoding.CodecV2
	recvBytesMax int // 0: no limit
}

func (s side) encode(message any) (*encoded, error) {
	data, err := s.codec.Marshal(message)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	return &encoded{data}, nil
}

func (s side) send(send func(any) error, message any) error {
	out, err := s.encode(message)
	if err != nil {
		return err
	}
	return send(out)
}

func (s side) receive(receive func(any) error, message any) error {
	var in encoded
	if err := receive(&in); err != nil {
		return err
	}
	defer in.data.Free() // only now, so that a message stays charged to the memory budget while it is queued
	if s.recvBytesMax > 0 && in.data.Len() > s.recvBytesMax {
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", in.data.Len(), s.recvBytesMax)
	}
	if err := s.codec.Unmarshal(in.data, message); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling message: %v", err)
	}
	return nil
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *Conn) RegisterService(desc *grpc.ServiceDesc, impl any) {
	coded := *desc
	coded.Methods, coded.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	for i, m := range desc.Methods {
		coded.Methods[i].Handler = func(impl any, ctx context.Context, receive func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			response, err := m.Handler(impl, ctx, func(request any) error { return c.server.receive(receive, request) }, next)
			if err != nil {
				return nil, err
			}
			out, err := c.server.encode(response)
			if err != nil {
				return nil, err
			}
			defer out.data.Free() // the caller may have gone, and would then never free it
			if copies := read.CopiesOf(ctx); copies != nil {
				if err := copies.Reserve(ctx, out.data.Len(), nil); err != nil {
					return nil, err
				}
			}
			return &encoded{mem.BufferSlice{mem.SliceBuffer(out.data.Materialize())}}, nil
		}
	}
	for i, s := range desc.Streams {
		coded.Streams[i].Handler = func(impl any, stream grpc.ServerStream) error { return s.Handler(impl, serverStream{stream, c.server}) }
	}
	c.direct.RegisterService(&coded, impl)
}

// Invoke implements grpc.ClientConnInterface.
func (c *Conn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	return c.client.send(func(out any) error {
		return c.client.receive(func(in any) error { return c.direct.Invoke(ctx, method, out, in, opts...) }, response)
	}, request)
}

// NewStream implements grpc.ClientConnInterface.
func (c *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.direct.NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, err
	}
	if copies, ok := ctx.Value(streamCopiesKey{}).(read.Copies); ok {
		headers, _ := metadata.FromOutgoingContext(ctx) // they identify the client
		stream = copiedStream{stream, copies, metadata.NewIncomingContext(ctx, headers)}
	}
	return clientStream{stream, c.client}, nil
}

// copiedStream is a stream of encoded messages whose receiver copies them.
type copiedStream struct {
	grpc.ClientStream
	copies read.Copies
	ctx    context.Context
}

// RecvMsg releases the copies of the previous message, and returns the next one once there is memory for its copies.
func (s copiedStream) RecvMsg(message any) error {
	if err := s.copies.Reserve(s.ctx, 0, nil); err != nil {
		return err
	}
	if err := s.ClientStream.RecvMsg(message); err != nil {
		return err
	}
	data := message.(*encoded).data
	err := s.copies.Reserve(s.ctx, data.Len(), nil)
	if err != nil {
		data.Free()
	}
	return err
}

type serverStream struct {
	grpc.ServerStream
	side side
}

func (s serverStream) SendMsg(m any) error { return s.side.send(s.ServerStream.SendMsg, m) }
func (s serverStream) RecvMsg(m any) error { return s.side.receive(s.ServerStream.RecvMsg, m) }

type clientStream struct {
	grpc.ClientStream
	side side
}

func (s clientStream) SendMsg(m any) error { return s.side.send(s.ClientStream.SendMsg, m) }
func (s clientStream) RecvMsg(m any) error { return s.side.receive(s.ClientStream.RecvMsg, m) }
