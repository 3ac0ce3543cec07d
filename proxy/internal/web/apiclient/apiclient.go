// Package apiclient connects a gRPC client to the proxy's services within the process. Unlike package
// inprocess it encodes each message, because the proxy's handlers work on encoded frames.
package apiclient

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/network/inprocess"
)

// Conn is a grpc.ServiceRegistrar and a grpc.ClientConnInterface for the services registered on it.
type Conn struct {
	direct         *inprocess.Conn
	client, server side
}

// New returns a Conn whose handlers use codec and accept requests of up to requestBytesMax.
func New(codec encoding.CodecV2, requestBytesMax int) *Conn {
	return &Conn{
		direct: inprocess.New("proxy"),
		client: side{codec: encoding.GetCodecV2(grpcproto.Name)}, server: side{codec, requestBytesMax},
	}
}

// Close cancels all calls and waits for their handlers.
func (c *Conn) Close() { c.direct.Close() }

// Receiver takes the place of a response for a caller that decodes it itself.
type Receiver interface {
	// Receive is passed the encoded response, which it must Ref to use it after it returns. The response
	// stays charged to the memory budget until it is freed.
	Receive(data mem.BufferSlice) error
}

// encoded is the one message type that is passed over the inprocess.Conn.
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
	if receiver, ok := message.(Receiver); ok {
		return receiver.Receive(in.data)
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
			return c.server.encode(response)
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
	return clientStream{stream, c.client}, nil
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
