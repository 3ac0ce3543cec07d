package transport

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// burstBytes is the token bucket's capacity. It is only a few chunks, so that the burst after an
// idle period does not disturb other traffic.
const burstBytes = 4 * chunkBytes

// throttle blocks until n bytes of a snapshot may be sent, or returns the context's error. n must not
// exceed burstBytes.
func (t *Transport) throttle(ctx context.Context, n int, urgent func() bool) error {
	if !t.cfg.KeepRate && urgent() {
		return ctx.Err()
	}
	now := time.Now()
	if t.cfg.SnapshotBytesPerSecond == 0 {
		t.dbSnapshots.SetLimitAt(now, rate.Limit(t.pacer.next(n, now)))
	}
	return clock.Pause(ctx, t.dbSnapshots.ReserveN(now, n).DelayFrom(now))
}
