package logging

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// This file logs requests that take too long, with their key and size but never their value.

// Under overload every request is slow, so lines are limited to linesPerSecond after a burst.
const (
	linesPerSecond = 10
	burst          = 100
	keyBytesMax    = 256
)

// SlowLog is the log of one kind of slow request. It is safe for concurrent use. On a nil SlowLog, Slow always
// returns false.
type SlowLog struct {
	logger    *slog.Logger
	message   string
	threshold time.Duration
	limiter   *rate.Limiter
	skipped   atomic.Int64
}

// NewSlowLog returns a SlowLog for requests that take longer than threshold.
func NewSlowLog(logger *slog.Logger, message string, threshold time.Duration) *SlowLog {
	return &SlowLog{
		logger: logger, message: message, threshold: threshold, limiter: rate.NewLimiter(linesPerSecond, burst),
	}
}

// Slow reports whether a duration exceeds the threshold. The caller then logs the request with Write.
func (l *SlowLog) Slow(took time.Duration) bool { return l != nil && took > l.threshold }

// Write logs a request. name is the method name to print, and method says how to decode request. Requests
// that the rate limit skips are counted in the next line that is logged.
func (l *SlowLog) Write(
	ctx context.Context, took time.Duration, name string, method consensusv1.Method, request []byte, attrs ...any,
) {
	if write := l.Reserve(took, name, method, request, nil); write != nil {
		write(ctx, attrs...)
	}
}

// Reserve is Write in two steps. It returns the function that logs the line, or nil if the rate limit
// skips the request. response, which may be nil, says which branch of a transaction ran. It retains neither message.
func (l *SlowLog) Reserve(
	took time.Duration, name string, method consensusv1.Method, request, response []byte,
) func(ctx context.Context, attrs ...any) {
	if !l.limiter.Allow() {
		l.skipped.Add(1)
		return nil
	}
	expected := l.threshold.String()
	line := []any{
		"method", name, "took", took.String(), "expected_duration", expected,
		"expected-duration", expected, // etcd's spelling, which log parsers read
		"request_bytes", len(request),
	}
	key, end := api.MainRange(method, request, response)
	if len(key) > 0 {
		line = append(line, "key", string(key[:min(len(key), keyBytesMax)]))
	}
	if len(end) > 0 {
		line = append(line, "range_end", string(end[:min(len(end), keyBytesMax)]))
	}
	if skipped := l.skipped.Swap(0); skipped > 0 {
		line = append(line, "skipped_before", skipped)
	}
	return func(ctx context.Context, attrs ...any) {
		l.logger.WarnContext(ctx, l.message, append(line, attrs...)...)
	}
}
