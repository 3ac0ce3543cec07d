package grpcserver

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

// halfCloseWait is how long the status of a call waits for the client to end its side of the stream.
const halfCloseWait = 250 * time.Millisecond

// withoutHalfClose returns the service with its unary methods declared as client streams, for which
// gRPC passes on a request without waiting for the end of the client's side. Both look the same on
// the wire.
func withoutHalfClose(desc *grpc.ServiceDesc, closesWithRequest func(context.Context) bool) *grpc.ServiceDesc {
	changed := *desc
	changed.Methods = nil
	changed.Streams = slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		handler := func(impl any, stream grpc.ServerStream) error {
			if closesWithRequest != nil && closesWithRequest(stream.Context()) {
				return respond(m.Handler, impl, stream, nil)
			}
			return serveUnary(m.Handler, impl, stream)
		}
		changed.Streams = append(changed.Streams,
			grpc.StreamDesc{StreamName: m.MethodName, ClientStreams: true, Handler: handler})
	}
	return &changed
}

// serveUnary sends the response at once, but gives the client some time for its half-close before the
// status. gRPC resets a stream that is still open by then, and HAProxy 2.6 passes that on as a failure.
func serveUnary(handler grpc.MethodHandler, impl any, stream grpc.ServerStream) error {
	received := false // otherwise the stream may be in the middle of a message
	err := respond(handler, impl, stream,
		func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			received = true
			return next(ctx, request)
		})
	if received {
		awaitHalfClose(stream)
	}
	return err
}

func respond(
	handler grpc.MethodHandler, impl any, stream grpc.ServerStream, onRequest grpc.UnaryServerInterceptor,
) error {
	response, err := handler(impl, stream.Context(), stream.RecvMsg, onRequest)
	if err != nil {
		return err
	}
	return stream.SendMsg(response)
}

func awaitHalfClose(stream grpc.ServerStream) {
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_ = stream.RecvMsg(&emptypb.Empty{}) // it returns when the call ends, at the latest
	}()
	select {
	case <-closed:
	case <-time.After(halfCloseWait):
	}
}
