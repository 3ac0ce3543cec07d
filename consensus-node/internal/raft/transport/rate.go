package transport

import (
	"context"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/services/clock"
)

// burstBytes is the token bucket's capacity. It is only a few chunks, so that the burst after an
// idle period does not disturb other traffic.
const burstBytes = 4 * chunkBytes

// bucket is a token bucket shared by all outgoing snapshots, so that their disk, network and CPU
// cost does not grow with the number of lagging members. It is safe for concurrent use.
type bucket struct {
	mu        sync.Mutex
	perSecond float64 // 0 means no limit
	tokens    float64 // negative if tokens were taken in advance
	at        time.Time
}

func newBucket(perSecond int64) *bucket {
	return &bucket{perSecond: float64(perSecond), tokens: burstBytes}
}

// take consumes n tokens and returns how long to wait before sending n bytes.
func (b *bucket) take(n int, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.perSecond <= 0 {
		return 0
	}
	if !b.at.IsZero() {
		b.tokens = min(burstBytes, b.tokens+now.Sub(b.at).Seconds()*b.perSecond)
	}
	b.at = now
	b.tokens -= float64(n)
	if b.tokens >= 0 {
		return 0
	}
	return time.Duration(-b.tokens / b.perSecond * float64(time.Second))
}

func (b *bucket) setRate(perSecond float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.perSecond = perSecond
}

// throttle blocks until n bytes of a snapshot may be sent, or returns the context's error.
func (t *Transport) throttle(ctx context.Context, n int, urgent func() bool) error {
	if !t.cfg.KeepRate && urgent() {
		return ctx.Err()
	}
	now := time.Now()
	if t.cfg.SnapshotBytesPerSecond == 0 {
		t.dbSnapshots.setRate(t.pacer.next(n, now))
	}
	return clock.Pause(ctx, t.dbSnapshots.take(n, now))
}
