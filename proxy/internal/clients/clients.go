// Package clients holds all that the proxy assumes about particular client libraries. Each function takes the
// context of a call, and returns false for a client that it does not recognize, which is the safe answer.
package clients

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// ErrRepeat has one of the two texts for which clientv3 retries even a write.
var ErrRepeat = status.Error(codes.Unavailable, "there is no connection available")

// RepeatsCall reports whether the client repeats this call after ErrRepeat.
func RepeatsCall(ctx context.Context) bool {
	method, _ := grpc.Method(ctx)
	name := path.Base(method)
	return isClientv3(ctx) && name != "RangeStream" && name != "Observe"
}

// NeedsRepeatedLogin reports whether a login that has failed with err should get ErrRepeat instead. clientv3 logs in
// for each new stream, and ends its watches for good if that fails with one of etcd's errors, even a transient one.
// "no leader" is the exception, because a client gets it only if it has asked for it.
func NeedsRepeatedLogin(ctx context.Context, err error) bool {
	known, ok := errors.AsType[rpctypes.EtcdError](rpctypes.Error(err))
	return ok && known.Code() == codes.Unavailable && !errors.Is(known, rpctypes.ErrNoLeader) && RepeatsCall(ctx)
}

// ResumesStreams reports whether the client reopens a watch or keepalive stream that ends with Unavailable,
// without telling its program. It resumes each watch after its last event, and keepalives after half a second.
// python-etcd3 gives up, and Node's etcd3 emits events that its program must handle.
func ResumesStreams(ctx context.Context) bool { return isClientv3(ctx) && isGo(ctx) }

// HidesCancelReason reports whether the client closes a cancelled watch without an error. On a new stream it
// logs in again, and reports why a watch is refused.
func HidesCancelReason(ctx context.Context) bool { return isClientv3(ctx) }

// IgnoresCancellations reports whether the client would wait for ever after a cancellation of a watch that it
// did not ask for, as python-etcd3, aetcd and older releases of Patroni do.
func IgnoresCancellations(ctx context.Context) bool {
	return mentions(ctx, "user-agent", "python") || mentions(ctx, "grpcgateway-user-agent", "python")
}

// ClosesWithRequest reports whether the client sends its half-close in the last frame of a unary request.
func ClosesWithRequest(ctx context.Context) bool { return isGo(ctx) }

func isGo(ctx context.Context) bool { return mentions(ctx, "user-agent", "grpc-go/") }

func isClientv3(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0
}

func mentions(ctx context.Context, header, word string) bool {
	return slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, header), func(value string) bool {
		return strings.Contains(strings.ToLower(value), word)
	})
}
