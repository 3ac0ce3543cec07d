package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A single member is moved to another peer address, in etcd's order, and another one joins it: the leases that the first owns go on through the
// second, which must find it where it is now.
func TestLeasesOfAMemberThatMoved(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const (
			leases = 20
			ttl    = 5 * time.Second
		)
		c := framework.Standalone(t, framework.Options{})
		first := c.Processes()[0]
		url := c.Reserve(t, "moved")
		c.Kill(t, first, syscall.SIGTERM)
		c.Wait(t, first)
		c.Restart(t, first, "--listen-peer-urls", url, "--initial-advertise-peer-urls", url)
		client := c.ClientWith(t, nil, c.Endpoints()...)
		list, err := client.MemberList(t.Context())
		require.NoError(t, err)
		_, err = client.MemberUpdate(t.Context(), list.Members[0].ID, []string{url})
		require.NoError(t, err)
		added, err := client.MemberAdd(t.Context(), []string{c.Reserve(t, "s2")})
		require.NoError(t, err)
		c.Join(t, "s2", added.Members)

		second := c.ClientWith(t, nil, c.ClientURL("s2"))
		kept := map[clientv3.LeaseID]<-chan *clientv3.LeaseKeepAliveResponse{}
		for range leases {
			granted, err := second.Grant(t.Context(), int64(ttl/time.Second))
			require.NoError(t, err)
			kept[granted.ID], err = second.KeepAlive(t.Context(), granted.ID)
			require.NoError(t, err)
		}
		<-time.After(2 * ttl)
		for id := range kept {
			rest, err := second.TimeToLive(t.Context(), id)
			require.NoError(t, err)
			require.Positive(t, rest.TTL, "lease %x is lost", id)
		}
	})
}
