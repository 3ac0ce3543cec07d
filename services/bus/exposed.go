package bus

import "strings"

// Exposed reports whether clients are restricted while b's server demands no credentials. The caller must then
// publish no keys. b delivers no change feed, so subscribers use direct streams, as on any silent bus.
func Exposed(b Bus) bool {
	nats, ok := b.(*natsBus)
	return ok && nats.restricted != nil && !nats.demandsCredentials.Load() && nats.restricted()
}

// ignores reports whether the messages on a subject are dropped when they arrive. On an exposed bus anyone may have
// published them, and a forged feed would reach watches or end leases.
func (b *natsBus) ignores(subject string) bool {
	return Exposed(b) && !strings.HasSuffix(subject, "."+watched) && !strings.HasSuffix(subject, "."+leaseEvents)
}
