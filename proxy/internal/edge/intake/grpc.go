package intake

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// transportStream is the stream that gRPC puts into the context of a call. gRPC's own decoder reads the size of a message
// and its content in one step, so this package reads them from the stream itself. TestLargeRequestsWaitUnread fails if
// a version of gRPC changes these methods.
type transportStream interface {
	ReadMessageHeader(header []byte) error
	Read(bytes int) (mem.BufferSlice, error)
	RecvCompress() string
}

// Server is a grpc.ServiceRegistrar that passes the requests of Put and Txn, which carry values, through an Intake.
type Server struct {
	grpc.ServiceRegistrar
	Intake *Intake
	// Codec and RequestBytesMax must be those of the underlying server.
	Codec           encoding.CodecV2
	RequestBytesMax int
}

// RegisterService implements grpc.ServiceRegistrar.
func (s Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	wrapped := *desc
	wrapped.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		if m.MethodName == "Put" || m.MethodName == "Txn" {
			wrapped.Methods[i].Handler = s.wrap(m.Handler)
		}
	}
	s.ServiceRegistrar.RegisterService(&wrapped, impl)
}

func (s *Server) wrap(handler grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		stream, ok := grpc.ServerTransportStreamFromContext(ctx).(transportStream)
		if !ok {
			return handler(impl, ctx, decode, next)
		}
		c := &call{server: s, stream: stream, release: func() {}}
		c.arrival.Context, c.arrival.Began = ctx, stage.Now()
		defer func() { c.release() }()
		//nolint:contextcheck // the arrival wraps ctx
		return handler(impl, &c.arrival, func(request any) error { return c.decode(&c.arrival, request) }, next)
	}
}

// call receives the request of one call, with the errors that gRPC has for it.
type call struct {
	server  *Server
	stream  transportStream
	header  [5]byte // a flag for compression, and the size
	release func()
	// arrival has the stages until the request has been received, which the handler adds to its own.
	arrival stage.Record
}

func (c *call) decode(ctx context.Context, request any) (err error) {
	if err := c.stream.ReadMessageHeader(c.header[:]); errors.Is(err, io.EOF) {
		return err
	} else if err != nil {
		return streamError(err)
	}
	bytes := int64(binary.BigEndian.Uint32(c.header[1:]))
	switch {
	case bytes > int64(c.server.RequestBytesMax):
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", bytes, c.server.RequestBytesMax)
	case c.header[0] != 0:
		return c.decodeCompressed(ctx, int(bytes), request)
	}
	c.release, err = c.server.Intake.Admit(ctx, bytes, func() (int64, error) {
		data, err := c.stream.Read(int(bytes))
		if err != nil {
			return 0, streamError(err)
		}
		return bytes, c.finish(data, request)
	})
	return err
}

// finish decodes and frees the request's data.
func (c *call) finish(data mem.BufferSlice, request any) error {
	defer data.Free()
	if err := c.server.Codec.Unmarshal(data, request); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// streamError returns the status for a read that has failed.
func streamError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(codes.Unavailable, err.Error()) // the connection has ended
}
