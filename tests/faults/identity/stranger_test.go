package identity

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// misdirect makes the DNS name of a machine lead to another machine.
func misdirect(name, to string) {
	w := world.Current()
	w.SetRecord(name+world.Domain, w.Machine(to).IP())
}

func TestServicesStartBesideAStranger(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, true, "prod", "a", "b", "c")
		other := newCluster(t, false, "other", "x").startAll()
		misdirect("c", "x")
		proxy := c.services[0]
		c.launch(c.services...)
		proxy.answers("/health", http.StatusServiceUnavailable, "most of --consensus-endpoints")
		require.NotContains(t, other.reports(0), "prod-", "a service has registered with the stranger")

		misdirect("c", "c")
		c.start(c.members...)
		c.members[2].stop()
		misdirect("c", "x")
		for range 3 {
			c.start(proxy.stop())
			status, err := proxy.status(t.Context())
			require.NoError(t, err)
			require.Contains(t, []uint64{c.members[0].id(), c.members[1].id()}, status.GetHeader().GetMemberId())
		}
		require.NotContains(t, other.reports(0), "prod-")
	})
}

func TestServicesStartWithOneEndpoint(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, true, "prod", "a", "b", "c").startAll()
		a, proxy := c.members[0], c.services[0]
		for _, p := range slices.Concat(c.services, c.members[1:]) {
			p.stop()
		}
		c.launch(c.services...)
		proxy.answers("/health?serializable=true", http.StatusOK, "")

		// The member list of the new cluster no longer has the other two endpoints.
		for _, p := range append(c.services, a) {
			p.stop()
		}
		a.flags = []string{"--force-new-cluster"}
		c.start(append(c.services, a)...)
		serves(proxy)
	})
}

func TestAStrangerAtAMembersAddressIsAWarning(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b", "c").startAll()
		other := newCluster(t, false, "other", "x")
		other.members[0].name = "c"
		other.startAll()
		misdirect("c", "x")
		c.members[2].stop()
		running := c.endpoints()[:min(2, len(c.endpoints()))]
		serves(running...)
		staysHealthy(t, append(running[:1:1], other.members[0])...)
		require.NotContains(t, c.reports(1, "an unrelated cluster"), "Two generations")

		misdirect("c", "c")
		c.start(c.members[2])
		c.works()
	})
}

func TestAnotherClusterStartsAtARetiredAddress(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a").startAll()
		old, moved := c.members[0], c.newMember("b")
		c.join(moved)
		c.lead(moved)
		id, client := old.id(), c.endpoints()[len(c.endpoints())-1].client()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, id)
			return err
		})
		old.run.ExitCode(t)
		c.start(moved.stop()) // its --initial-cluster still names the old member
		c.members = c.members[1:]
		for _, s := range c.services {
			c.start(s.stop())
		}

		// The same name, address and token give it even the same cluster ID.
		other := newCluster(t, false, "prod", "a").startAll()
		staysHealthy(t, c.endpoints()[0], other.members[0])
		moved.answers("/health", http.StatusOK, "")
		c.works()
	})
}

func TestAClusterIsReplacedInPlace(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		old := newCluster(t, split, "prod", "a", "b", "c")
		old.start(old.members...)
		c := newCluster(t, split, "next", "a", "b", "c")
		for i, m := range c.members {
			old.members[i].stop()
			c.launch(m)
			if i == 0 {
				m.answers("/health", http.StatusServiceUnavailable, "belongs to the running cluster")
				m.answers("/livez", http.StatusOK, "")
				time.Sleep(timeout)
				require.NoDirExists(t, m.data)
			} else {
				m.await(ready)
			}
		}
		c.start(c.services...)
		c.works()
	})
}
