package telemetry

import (
	"fmt"
	"sync"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
)

const (
	// A client's recent calls are those of the current and the previous period.
	recentPeriod = 5 * time.Second
	// clientsMax limits the clients that are counted in one period. Further ones count as busy.
	clientsMax = 1 << 15
	// busyCalls is the number of recent calls from which a client must leave a quarter of the tokens to others.
	busyCalls = 10
)

// limit is a token bucket for new traces that favours quiet clients. The more calls a client has made recently, the
// more tokens it must leave in the bucket, up to half. Busy clients thus share what the quiet ones do not use.
//
// It is safe for concurrent use. A nil limit allows everything.
type limit struct {
	mu     sync.Mutex
	tokens *rate.Limiter
	// current has the calls of each client since periodBegan, and previous those of the period before.
	current, previous map[string]int
	periodBegan       time.Time
}

// newLimit returns a limit of so many traces per second, and as many at once. It returns nil for 0.
func newLimit(perSecond int) *limit {
	if perSecond == 0 {
		return nil
	}
	return &limit{tokens: rate.NewLimiter(rate.Limit(perSecond), perSecond), current: map[string]int{}}
}

// allow reports whether a call of the client may start a trace.
func (l *limit) allow(client string) bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	recent := float64(l.count(now, client))
	reserved := float64(l.tokens.Burst()-1) / 2 * recent / (recent + busyCalls)
	return l.tokens.TokensAt(now) >= reserved+1 && l.tokens.AllowN(now, 1)
}

// count records a call, and returns the client's recent calls before it.
func (l *limit) count(now time.Time, client string) int {
	if age := now.Sub(l.periodBegan); age >= recentPeriod {
		l.previous, l.current, l.periodBegan = l.current, map[string]int{}, now
		if age >= 2*recentPeriod {
			l.previous = nil
		}
	}
	calls, known := l.current[client]
	if !known && len(l.current) == clientsMax {
		return busyCalls
	}
	l.current[client] = calls + 1
	return calls + l.previous[client]
}

// limited is a sampler that applies a limit to the traces that another one starts.
type limited struct {
	sdk.Sampler
	limit *limit
}

// ShouldSample implements sdk.Sampler. A parent with only a trace ID has passed provider.SamplesCall already.
func (l limited) ShouldSample(p sdk.SamplingParameters) sdk.SamplingResult {
	result, parent := l.Sampler.ShouldSample(p), trace.SpanContextFromContext(p.ParentContext)
	decided := parent.IsSampled() || parent.HasTraceID() && !parent.HasSpanID()
	if result.Decision == sdk.RecordAndSample && !decided && !l.limit.allow("") {
		result.Decision = sdk.Drop
	}
	return result
}

// Description implements sdk.Sampler.
func (l limited) Description() string {
	return fmt.Sprintf("Limited{%s,%d}", l.Sampler.Description(), l.limit.tokens.Burst())
}
