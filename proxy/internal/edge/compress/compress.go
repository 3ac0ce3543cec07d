// Package compress keeps the compressed copies of charged responses within the memory budget.
//
// gRPC compresses the responses to a compressed request. It frees a message as soon as it has made the copy, and does
// not report when it has written that copy. So a charged response is compressed here instead, and passed directly to
// gRPC's transport, which does report it. The response stays charged until its copy is written, so the rules for slow
// readers apply unchanged. The copy is charged to a queue of its own, because several calls can share one response.
// Nothing waits in that queue: gRPC's protocol allows any message to be sent uncompressed.
package compress

import (
	"context"
	"encoding/binary"
	"reflect"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // registers the compressor that clients use
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

// Server is a grpc.ServiceRegistrar whose services compress their charged responses, which are the frames that have
// wire.Frame.Pooled. gRPC compresses the others. The underlying server must have no interceptors or stats handlers that
// need to see every response.
type Server struct {
	grpc.ServiceRegistrar
	// Codec must be that of the underlying server.
	Codec encoding.CodecV2
	// Copies is the memory of the compressed copies.
	Copies *fair.Queue
	// Closed returns a function that reports whether the connection of a call has ended.
	Closed func(context.Context) func() bool
}

// RegisterService implements grpc.ServiceRegistrar.
func (s Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	wrapped := *desc
	wrapped.Methods, wrapped.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	for i, m := range desc.Methods {
		wrapped.Methods[i].Handler = s.wrapUnary(m.Handler)
	}
	for i, m := range desc.Streams {
		wrapped.Streams[i].Handler = s.wrapStream(m.Handler)
	}
	s.ServiceRegistrar.RegisterService(&wrapped, impl)
}

func (s *Server) wrapUnary(handler grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		response, err := handler(impl, ctx, decode, next)
		if err != nil || !charged(response) {
			return response, err
		}
		sender := s.senderOf(ctx)
		if sender == nil {
			return response, nil
		}
		if err := sender.send(response); err != nil {
			return nil, err
		}
		return nil, sentError{}
	}
}

// sentError makes gRPC end a unary call with the status OK, without sending another response.
type sentError struct{}

func (sentError) Error() string { return "the response has been sent" }

// GRPCStatus returns the status that the client gets.
func (sentError) GRPCStatus() *status.Status { return status.New(codes.OK, "") }

func (s *Server) wrapStream(handler grpc.StreamHandler) grpc.StreamHandler {
	return func(impl any, under grpc.ServerStream) error {
		if sender := s.senderOf(under.Context()); sender != nil {
			under = stream{under, sender}
		}
		return handler(impl, under)
	}
}

// stream is a stream whose responses are compressed.
type stream struct {
	grpc.ServerStream
	sender *sender
}

// SendMsg implements grpc.ServerStream.
func (s stream) SendMsg(response any) error {
	if charged(response) {
		return s.sender.send(response)
	}
	return s.ServerStream.SendMsg(response)
}

func charged(response any) bool {
	frame, ok := response.(*wire.Frame)
	return ok && frame.Pooled != nil
}

// sender sends the charged responses of one call.
type sender struct {
	server     *Server
	compressor encoding.Compressor
	closed     func() bool
	// write is the transport stream's Write(header, data, options) error. No interface can declare it, because the type
	// of the options is internal to gRPC.
	write reflect.Value
}

// senderOf returns nil if the call's responses are not to be compressed, or only gRPC can do that.
func (s *Server) senderOf(ctx context.Context) *sender {
	transport, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ SendCompress() string })
	if !ok {
		return nil
	}
	compressor := encoding.GetCompressor(transport.SendCompress())
	if compressor == nil {
		return nil
	}
	write := reflect.ValueOf(transport).MethodByName("Write")
	if !isWrite(write) { // a program that embeds the proxy may choose another version of gRPC
		return nil
	}
	return &sender{server: s, compressor: compressor, closed: s.Closed(ctx), write: write}
}

// isWrite reports whether a method has the signature that sender.write needs.
func isWrite(method reflect.Value) bool {
	if !method.IsValid() {
		return false
	}
	t := method.Type()
	return t.NumIn() == 3 && t.NumOut() == 1 &&
		t.In(0) == reflect.TypeFor[[]byte]() && t.In(1) == reflect.TypeFor[mem.BufferSlice]() && t.In(2).Kind() == reflect.Pointer
}

// send sends a response, uncompressed if there is no memory for its copy. Like SendMsg, it blocks while the stream's
// earlier messages are unwritten.
func (s *sender) send(response any) error {
	data, err := s.server.Codec.Marshal(response)
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	header := make([]byte, 5) // a flag for compression, and the size
	if compressed, ok := compress(data, s.compressor, s.server.Copies, s.closed); ok {
		header[0], data = 1, compressed
	}
	defer data.Free()
	binary.BigEndian.PutUint32(header[1:], uint32(data.Len()))
	return s.writeMessage(header, data)
}

// writeMessage queues a message in the transport, which takes its own reference to data.
func (s *sender) writeMessage(header []byte, data mem.BufferSlice) error {
	options := reflect.New(s.write.Type().In(2).Elem())
	err, _ := reflect.TypeAssert[error](s.write.Call([]reflect.Value{reflect.ValueOf(header), reflect.ValueOf(data), options})[0])
	if _, isStatus := status.FromError(err); !isStatus { // the connection has failed
		return status.Error(codes.Unavailable, err.Error())
	}
	return err
}
