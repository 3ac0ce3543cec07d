package stage

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ServerFault reports whether err, which may be nil, marks a server span as failed. These are the
// codes that OpenTelemetry's conventions list for gRPC servers, and refusals for lack of capacity.
func ServerFault(err error) bool {
	st, isStatus := status.FromError(err)
	code := st.Code()
	if inner, ok := errors.AsType[rpctypes.EtcdError](err); ok { // Lock and Election report it as Unknown
		code = inner.Code()
	} else if !isStatus { // an answer of a recipe, such as "election: no leader"
		return errors.Is(err, context.DeadlineExceeded)
	}
	switch code {
	case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
		return true
	default:
		return errors.Is(err, rpctypes.ErrGRPCNoSpace) || errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests)
	}
}

// Observe adds a duration to a histogram of seconds, with the trace as its exemplar if that is valid.
func Observe(histogram prometheus.Observer, took time.Duration, id trace.TraceID) {
	if id.IsValid() {
		if exemplars, ok := histogram.(prometheus.ExemplarObserver); ok {
			exemplars.ObserveWithExemplar(took.Seconds(), prometheus.Labels{"trace_id": id.String()})
			return
		}
	}
	histogram.Observe(took.Seconds())
}
