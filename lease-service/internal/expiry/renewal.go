package expiry

import (
	"math"
	"time"
)

// Renewal is the last sign of life of a lease's holder. Only traces use it.
type Renewal uint8

// The kinds of Renewal. It is unknown once another instance may have acknowledged a later one.
const (
	UnknownRenewal Renewal = iota
	ByGrant
	ByKeepAlive
)

// String returns the name that traces show.
func (r Renewal) String() string { return [...]string{"unknown", "grant", "keepalive"}[r] }

// renewalTTLMaxS is the longest TTL, about 24 days, that Lease.renewedMs can measure with a wide margin.
const renewalTTLMaxS = math.MaxInt32 / 1000

// NoteRenewal records the last renewal of a lease. It does not affect the timer.
func (c *Clocks) NoteRenewal(now time.Duration, id int64, renewal Renewal) {
	if i, ok := c.find(id); ok {
		s := c.slot(i)
		s.renewal = renewal
		s.renewedMs = uint32(now.Milliseconds())
	}
}

// LastRenewal returns the last renewal and, unless that is unknown, the time since then.
func (l Lease) LastRenewal(now time.Duration) (_ Renewal, sinceMs int64) {
	if l.TTLS > renewalTTLMaxS {
		return UnknownRenewal, 0
	}
	return l.renewal, int64(uint32(now.Milliseconds()) - l.renewedMs)
}
