package failure

import (
	"context"
	"log/slog"
)

// Edge maps handler errors to client errors and logs the errors that it hides.
type Edge struct {
	// Logger logs, at error level, the errors that clients see only as "internal error".
	Logger *slog.Logger
}

// Map returns the error to send to a client for err, or nil if err is nil.
//
// An Error is mapped by its kind. A gRPC status passes through unchanged, because it comes from
// rpctypes or from a peer that already mapped it. A context error becomes Canceled or
// DeadlineExceeded with the context's message, as in gRPC and etcd; see FromWait for the exception.
// Anything else becomes Unknown "internal error", and is logged with the name of the method.
func (e Edge) Map(ctx context.Context, method string, err error) error {
	internal, out := toGRPC(err)
	if internal {
		e.Logger.ErrorContext(ctx, "internal error", "method", method, "error", err)
	}
	return out
}
