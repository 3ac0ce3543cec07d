package bus

import "strings"

// Withheld reports whether b is connected but carries no change feed, because clients are restricted and its
// server demands no credentials. Subscribers then use direct streams, as on any silent bus.
func Withheld(b Bus) bool {
	nats, ok := b.(*natsBus)
	return ok && nats.Connected() && nats.bypassesRestriction()
}

func (b *natsBus) bypassesRestriction() bool {
	return b.restricted != nil && !b.demandsCredentials.Load() && b.restricted()
}

// withholds reports whether the messages on a subject are dropped, both when they are published and when they arrive.
// The feed reveals keys, and a forged one reaches watches or ends leases.
func (b *natsBus) withholds(subject string) bool {
	return b.bypassesRestriction() && !strings.HasSuffix(subject, "."+watched) && !strings.HasSuffix(subject, "."+leaseEvents)
}
