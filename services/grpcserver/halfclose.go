package grpcserver

import (
	"slices"

	"google.golang.org/grpc"
)

// withoutHalfClose returns the service with its unary methods declared as client streams, for which
// gRPC passes on a request without waiting for the end of the client's side. Both look the same on
// the wire.
func withoutHalfClose(desc *grpc.ServiceDesc) *grpc.ServiceDesc {
	changed := *desc
	changed.Methods = nil
	changed.Streams = slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		handler := func(impl any, stream grpc.ServerStream) error {
			response, err := m.Handler(impl, stream.Context(), stream.RecvMsg, nil)
			if err != nil {
				return err
			}
			return stream.SendMsg(response)
		}
		changed.Streams = append(changed.Streams, grpc.StreamDesc{StreamName: m.MethodName, ClientStreams: true, Handler: handler})
	}
	return &changed
}
