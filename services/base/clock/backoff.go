package clock

import (
	"math/rand/v2"
	"time"
)

// Backoff is an exponential backoff: the delay starts at First and doubles up to Max.
type Backoff struct {
	First, Max time.Duration
	// Jitter lengthens each delay by a random part of Jitter times itself, also beyond Max.
	Jitter float64
}

// Delay returns the wait before a retry. retries is the number of earlier ones, so 0 gives First.
func (b Backoff) Delay(retries int) time.Duration {
	delay := b.Max
	if retries = max(retries, 0); b.First <= b.Max>>retries {
		delay = b.First << retries
	}
	return delay + time.Duration(rand.Float64()*b.Jitter*float64(delay))
}
