package authorize

import (
	"log/slog"
	"sync"

	"golang.org/x/time/rate"
)

// Anonymous clients can cause refused logins, so the log lines about them are limited to refusalsPerSecond
// after a burst.
const (
	refusalsPerSecond = 10
	refusalsBurst     = 100
)

// refusalLog logs refused logins. The zero value is ready for concurrent use.
type refusalLog struct {
	mu      sync.Mutex
	limiter *rate.Limiter
	skipped int
}

func (r *refusalLog) write(logger *slog.Logger, attrs ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.limiter == nil {
		r.limiter = rate.NewLimiter(refusalsPerSecond, refusalsBurst)
	}
	if !r.limiter.Allow() {
		r.skipped++
		return
	}
	if r.skipped > 0 {
		attrs = append(attrs, "skipped_before", r.skipped)
	}
	r.skipped = 0
	logger.Warn("login refused", attrs...)
}
