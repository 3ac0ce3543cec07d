package e2e

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// TestLeasesEndWhileOwnersRestart grants 20 leases that are never renewed, and one that is, and restarts lease owners until the 20 are gone.
func TestLeasesEndWhileOwnersRestart(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	for _, test := range []struct {
		name   string
		split  bool
		signal syscall.Signal
		period time.Duration
		within time.Duration
	}{
		// The first stop restarts the TTL, and the later moves add a second at most, together.
		{"stop a follower", false, syscall.SIGTERM, 6 * time.Second, 6*time.Second + ttl + 2*time.Second},
		{"kill a follower", false, syscall.SIGKILL, 6 * time.Second, 2*ttl + 5*time.Second},
		{"kill all lease-services", true, syscall.SIGKILL, 1500 * time.Millisecond, 2*ttl + 5*time.Second},
	} {
		sim.Run(t, test.name, func(t *testing.T) {
			c, endpoint, restarted := startForRestarts(t, test.split)
			client := c.ClientAt(t, endpoint)
			events := client.Watch(t.Context(), "lock/", clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithRev(1))
			began := time.Now()
			for i := range 20 {
				lease, err := harness.GrantAnywhere(bounded(t), client, int64(ttl.Seconds()))
				require.NoError(t, err)
				_, err = client.Put(bounded(t), fmt.Sprint("lock/", i), "", clientv3.WithLease(lease.ID))
				require.NoError(t, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), test.within)
			defer cancel()
			renewed, err := harness.GrantAnywhere(bounded(t), client, int64(ttl.Seconds()))
			require.NoError(t, err)
			_, err = client.KeepAlive(t.Context(), renewed.ID)
			require.NoError(t, err)

			restart := time.NewTicker(test.period)
			defer restart.Stop()
			for left := 20; left > 0; {
				select {
				case response := <-events:
					require.NoError(t, response.Err())
					require.GreaterOrEqual(t, time.Since(began), ttl, "a lease ended early")
					left -= len(response.Events)
				case <-restart.C:
					for _, name := range restarted {
						c.Kill(t, name, test.signal)
						c.Wait(t, name)
						c.Launch(t, name)
					}
				case <-ctx.Done():
					t.Fatalf("%d leases are left after %v", left, time.Since(began))
				}
			}
			t.Logf("all leases ended after %v", time.Since(began))
			list, err := client.Leases(bounded(t))
			require.NoError(t, err)
			require.Equal(t, []clientv3.LeaseStatus{{ID: renewed.ID}}, list.Leases)
		})
	}
}

// startForRestarts returns a cluster, the processes to restart, and an endpoint that stays up.
func startForRestarts(t *testing.T, split bool) (c *framework.Cluster, endpoint string, restarted []string) {
	t.Helper()
	if split {
		c = framework.Split(t, framework.Options{})
		return c, c.Endpoints()[0], []string{"lease1", "lease2"}
	}
	c = framework.StandaloneCluster(t, framework.Options{})
	leader, followers := harness.Leader(t, c)
	return c, c.ClientURL(leader), followers[:1]
}
