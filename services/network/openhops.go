package network

import (
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/services/access"
)

// openHops lists a process's inner hops (connections between services or to NATS), other than its peer URLs,
// that do not authenticate.
type openHops struct {
	mu      sync.Mutex
	names   []string
	version access.Version // the highest seen
}

// NoteOpenHop records a connection between services or to NATS that does not authenticate its other side, so
// that SawAuth can warn about it. It ignores an empty name.
func (n *Network) NoteOpenHop(name string) {
	n.open.mu.Lock()
	defer n.open.mu.Unlock()
	if name != "" {
		n.open.names = append(n.open.names, name)
	}
}

// SawAuth records the cluster's auth version. Each time auth becomes enabled, it logs a warning for every
// peer URL and NATS connection of this process that does not authenticate. It does nothing on a nil Network.
func (n *Network) SawAuth(version access.Version) {
	if n == nil {
		return
	}
	n.open.mu.Lock()
	defer n.open.mu.Unlock()
	before := n.open.version
	n.open.version = max(before, version)
	if before.Enabled() || !n.open.version.Enabled() {
		return
	}
	for _, hop := range slices.Concat(n.UnverifiedPeerURLs(), n.open.names) {
		n.logger.Warn("auth is enabled, but an inner hop is unauthenticated: anyone who can reach it bypasses all permissions", "hop", hop)
	}
}
