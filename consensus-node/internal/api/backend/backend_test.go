package backend

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// Errors of a node that ends are etcd's, not internal ones; waits end with etcd's texts.
func TestErrorsOfWaits(t *testing.T) {
	b := &Backend{}
	for _, tc := range []struct{ err, want error }{
		{raftnode.ErrStopped, rpctypes.ErrGRPCStopped},
		{fmt.Errorf("wrapped: %w", context.DeadlineExceeded), rpctypes.ErrGRPCTimeout},
		{context.Canceled, rpctypes.ErrGRPCCanceled},
		{raftnode.ErrTransferring, rpctypes.ErrGRPCLeaderChanged},
		{rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCCompacted},
	} {
		require.Equal(t, tc.want.Error(), b.MapError(t.Context(), "x", tc.err).Error())
	}
}

// A write that found no capacity may be made again, and its proxy waits to do so.
func TestAWriteWithoutCapacityWasNotProposed(t *testing.T) {
	b := &Backend{}
	for _, full := range []error{rpctypes.ErrGRPCRequestTooManyRequests, raftnode.ErrTooManyUncommitted} {
		answer := b.Refused(t.Context(), &consensusv1.Call{}, full)
		require.True(t, answer.GetNotProposed())
		require.EqualValues(t, codes.ResourceExhausted, answer.GetCode())
		require.Equal(t, "etcdserver: too many requests", answer.GetMessage())
	}
	require.False(t, b.Refused(t.Context(), &consensusv1.Call{}, rpctypes.ErrGRPCTimeout).GetNotProposed(), "its time is over")
}

// The limit counts what etcd counts: with 100 bytes allowed, a request of 85 is taken and one of 86 is not.
func TestRequestLimit(t *testing.T) {
	limits := Limits{RequestBytesMax: 100}
	require.False(t, limits.TooLarge(make([]byte, 85)))
	require.True(t, limits.TooLarge(make([]byte, 86)))
	limits.RequestBytesMax = 1_572_864
	require.False(t, limits.TooLarge(make([]byte, 1_572_864-17)))
	require.True(t, limits.TooLarge(make([]byte, 1_572_864-16)))
}

// A call that is not sampled makes no span here, and allocates nothing for it. The tracer is not asked at all: there is none.
func TestWhatIsNotSampledMakesNoSpan(t *testing.T) {
	b := &Backend{}
	unsampled := telemetry.EncodeSpanContext(trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}}))
	for _, call := range []*consensusv1.Call{{}, {SpanContext: unsampled}} {
		require.Zero(t, testing.AllocsPerRun(1000, func() { require.Nil(t, b.StartSpan(call, "read", time.Time{})) }))
	}
}

// gRPC has other words for what it cannot read where the answer is a stream.
func TestWhatCannotBeRead(t *testing.T) {
	for method, text := range map[consensusv1.Method]string{
		consensusv1.Method_METHOD_RANGE:        "grpc: error unmarshalling request: ",
		consensusv1.Method_METHOD_RANGE_STREAM: "grpc: failed to unmarshal the received message: ",
		consensusv1.Method_METHOD_SNAPSHOT:     "grpc: failed to unmarshal the received message: ",
	} {
		_, err := Decode[pb.RangeRequest](&consensusv1.Call{Method: method, Request: []byte{0xff}})
		require.Equal(t, codes.Internal, status.Code(err))
		require.Contains(t, status.Convert(err).Message(), text)
	}
}
