// Package slowlog logs requests that take too long, with their key and size but never their value.
package slowlog

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Under overload every request is slow, so lines are limited to linesPerSecond after a burst.
const (
	linesPerSecond = 10
	burst          = 100
	keyBytesMax    = 256
)

// Log is the log of one kind of slow request. It is safe for concurrent use. A nil Log finds nothing slow.
type Log struct {
	logger    *slog.Logger
	message   string
	threshold time.Duration
	limiter   *rate.Limiter
	skipped   atomic.Int64
}

// New returns a Log for requests that take longer than threshold.
func New(logger *slog.Logger, message string, threshold time.Duration) *Log {
	return &Log{logger: logger, message: message, threshold: threshold, limiter: rate.NewLimiter(linesPerSecond, burst)}
}

// Slow reports whether a duration exceeds the threshold. The caller then logs the request with Write.
func (l *Log) Slow(took time.Duration) bool { return l != nil && took > l.threshold }

// Write logs a request. name is its method for the reader, and method says how to decode it. The next line
// counts the requests that the rate limit skipped.
func (l *Log) Write(ctx context.Context, took time.Duration, name string, method consensusv1.Method, request []byte, attrs ...any) {
	if !l.limiter.Allow() {
		l.skipped.Add(1)
		return
	}
	line := []any{"method", name, "took", took.String(), "expected_duration", l.threshold.String(), "request_bytes", len(request)}
	key, end := keysOf(method, request)
	if len(key) > 0 {
		line = append(line, "key", string(key[:min(len(key), keyBytesMax)]))
	}
	if len(end) > 0 {
		line = append(line, "range_end", string(end[:min(len(end), keyBytesMax)]))
	}
	if skipped := l.skipped.Swap(0); skipped > 0 {
		line = append(line, "skipped_before", skipped)
	}
	l.logger.WarnContext(ctx, l.message, append(line, attrs...)...)
}

// keysOf returns the range of a key-value request, or the first range of a transaction. It decodes no other
// request, because those of the Auth service contain passwords.
func keysOf(method consensusv1.Method, request []byte) (key, end []byte) {
	switch method {
	case consensusv1.Method_METHOD_RANGE, consensusv1.Method_METHOD_DELETE_RANGE: // their first two fields are alike
		r := decode(request, &pb.DeleteRangeRequest{})
		return r.GetKey(), r.GetRangeEnd()
	case consensusv1.Method_METHOD_PUT:
		return decode(request, &pb.PutRequest{}).GetKey(), nil
	case consensusv1.Method_METHOD_TXN:
		return firstKeys(decode(request, &pb.TxnRequest{}))
	default:
		return nil, nil
	}
}

// decode returns as much of a request as it can decode.
func decode[M proto.Message](request []byte, into M) M {
	_ = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(request, into)
	return into
}

func firstKeys(txn *pb.TxnRequest) (key, end []byte) {
	if compares := txn.GetCompare(); len(compares) > 0 {
		return compares[0].GetKey(), compares[0].GetRangeEnd()
	}
	for _, op := range append(txn.GetSuccess(), txn.GetFailure()...) {
		switch r := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			return r.RequestRange.GetKey(), r.RequestRange.GetRangeEnd()
		case *pb.RequestOp_RequestPut:
			return r.RequestPut.GetKey(), nil
		case *pb.RequestOp_RequestDeleteRange:
			return r.RequestDeleteRange.GetKey(), r.RequestDeleteRange.GetRangeEnd()
		case *pb.RequestOp_RequestTxn:
			return firstKeys(r.RequestTxn)
		}
	}
	return nil, nil
}
