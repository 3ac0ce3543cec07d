package clock

import (
	"context"
	"time"
)

// Pause sleeps for d on the runtime's clock. It returns the context's error if ctx ends first. If d
// is not positive, it returns ctx.Err() immediately.
func Pause(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
