package kubernetes

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// balancer is a TCP load balancer with one endpoint for each of the store's.
type balancer struct {
	network   *relay.Network
	backends  []string // the store's endpoints, which are also the names of their relays
	endpoints []string
}

func startBalancer(t *testing.T, s *store) *balancer {
	t.Helper()
	b := &balancer{network: relay.New(), backends: s.Endpoints()}
	t.Cleanup(b.network.Close)
	for _, backend := range b.backends {
		port, err := b.network.Listen(t.Context(), backend, framework.HostPort(t, backend))
		require.NoError(t, err)
		b.endpoints = append(b.endpoints, "https://"+localAddress(port))
	}
	return b
}

// moveTo sends new connections to another store, and closes the open ones.
func (b *balancer) moveTo(t *testing.T, s *store) {
	t.Helper()
	targets := s.Endpoints()
	for i, backend := range b.backends {
		b.network.Inject(relay.Fault{To: backend, OnlyNew: true, Target: framework.HostPort(t, targets[i%len(targets)])})
	}
	for _, backend := range b.backends {
		b.network.Inject(relay.Fault{To: backend, OnlyEstablished: true, Mode: relay.Refused})
	}
}

// refuseDuring closes all connections, and refuses new ones until f has returned.
func (b *balancer) refuseDuring(f func()) {
	for _, backend := range b.backends {
		defer b.network.Inject(relay.Fault{To: backend, Mode: relay.Refused})()
	}
	f()
}
