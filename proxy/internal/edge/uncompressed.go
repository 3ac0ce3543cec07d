package edge

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
)

// sendUncompressed turns off the compression that gRPC applies to the responses of a compressed request. gRPC frees a
// message as soon as it has compressed it, and does not report when it has written the copy, so the copy would be
// outside the memory budget. It must be called before the first response.
func sendUncompressed(ctx context.Context) {
	if stream, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ SendCompress() string }); ok && stream.SendCompress() != "" {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails only if the call has ended
	}
}
