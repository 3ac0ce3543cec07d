package robustness

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// startBalancer puts one address before the endpoints. It passes all connections to one of them until that fails its
// health check while another passes it. It then closes them, and uses the other.
func (s *system) startBalancer(t *testing.T) {
	t.Helper()
	const name = "balancer"
	network, endpoints, web := relay.New(), s.Endpoints(), s.webClient(t)
	port, err := network.Listen(t.Context(), name, framework.HostPort(t, endpoints[0]))
	require.NoError(t, err)
	s.balancer = s.url(port)
	ctx, cancel := context.WithCancel(t.Context())
	var checking sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		checking.Wait()
		network.Close()
	})
	checking.Go(func() {
		for current := 0; clock.Pause(ctx, probeEvery*s.scale) == nil; {
			for i := range endpoints {
				next := (current + i) % len(endpoints)
				if healthy, _ := askHealth(ctx, web, endpoints[next]+"/health?exclude=NOSPACE"); !healthy {
					continue
				}
				if next != current {
					current = next
					network.Heal()
					network.Inject(relay.Fault{To: name, Target: framework.HostPort(t, endpoints[next])})
					network.Inject(relay.Fault{To: name, Mode: relay.Refused, OnlyEstablished: true})
				}
				break
			}
		}
	})
}

// front returns the URLs of the clients that may use any endpoint.
func (s *system) front() []string {
	if s.balancer != "" {
		return []string{s.balancer}
	}
	return s.Endpoints()
}
