package failure

import (
	"context"
	"log/slog"

	"google.golang.org/grpc"
)

// Edge maps handler errors to client errors and logs the errors that it hides. Install its
// interceptors innermost on every server, so that other interceptors see the same error as the
// client.
type Edge struct {
	// Logger logs, at error level, the errors that clients see only as "internal error".
	Logger *slog.Logger
}

// Map is like ToGRPC but also logs an internal error, with the name of the method that returned it.
func (e Edge) Map(ctx context.Context, method string, err error) error {
	internal, out := toGRPC(err)
	if internal {
		e.Logger.ErrorContext(ctx, "internal error", "method", method, "error", err)
	}
	return out
}

// Unary is the interceptor for unary handlers.
func (e Edge) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	resp, err := next(ctx, req)
	if err != nil {
		return nil, e.Map(ctx, info.FullMethod, err)
	}
	return resp, nil
}

// Stream is the interceptor for stream handlers.
func (e Edge) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if err := next(srv, ss); err != nil {
		return e.Map(ss.Context(), info.FullMethod, err)
	}
	return nil
}
