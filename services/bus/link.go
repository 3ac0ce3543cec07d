package bus

import (
	"strings"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Link describes b's connection to NATS for `holdfast status`. It returns nil if b is nil, stays within
// the process or carries no changes.
func Link(b Bus) *consensusv1.BusLink {
	nats, ok := b.(*natsBus)
	if !ok || nats.inProcess || nats.Connected() && Exposed(b) {
		return nil
	}
	return &consensusv1.BusLink{
		Servers: strings.ToValidUTF8(nats.servers, "?"), Connected: nats.Connected(),
		Denied: nats.denials.current(), Received: nats.received.Load(),
	}
}
