package assignment

import (
	"time"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// confirmedGapMax is the longest time between two confirmed heartbeats that is no interruption. It
	// is less than the time that a lease with the default minimum TTL, 2 s, has left when clientv3
	// renews it, so the interruption is known before that lease is due. Distance does not widen the gap,
	// because heartbeats overlap.
	confirmedGapMax = 750 * time.Millisecond
	// retryWithin is the time that proxies get after an interruption to deliver their keepalives.
	retryWithin = timing.T
	// GraceMax limits how long interruptions delay an expiry.
	GraceMax = 3 * timing.T
)

// Contact decides from the confirmed heartbeats whether keepalives may have been unable to arrive.
// While heartbeats get through, so do keepalives, because the nodes forward them over the same
// connection. The zero value is ready to use.
type Contact struct {
	// confirmed is the time of the last confirmation, or 0. steady is when the last interruption is
	// retryWithin in the past.
	confirmed, steady time.Duration
}

// Confirmed records a confirmation that arrived at now.
func (c *Contact) Confirmed(now time.Duration, model timing.Model) {
	if c.interrupted(now) {
		c.steady = now + model.Of(retryWithin)
	}
	c.confirmed = now
}

func (c *Contact) interrupted(now time.Duration) bool {
	return c.confirmed != 0 && now-c.confirmed > confirmedGapMax
}

// Grace returns how long a lease must be overdue at now before it may expire.
func (c *Contact) Grace(now time.Duration, model timing.Model) time.Duration {
	if c.interrupted(now) || now < c.steady {
		return model.Of(GraceMax)
	}
	return 0
}
