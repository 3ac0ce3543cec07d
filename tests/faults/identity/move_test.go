package identity

import (
	"context"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestMembersMoveWithoutAnUpdate(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b", "c").startAll()
		b := c.members[1]
		c.start(c.move(b, "b2"))
		c.lead(b)
		c.works()
		output := c.reports(0, fmt.Sprintf("member update %x --peer-urls=%s", b.id(), b.peerURL()))
		require.NotContains(t, output, "b: --initial-cluster differs", "its flag is right")

		// Each of the two knows only the other's old address, and learns the new one from the third.
		b.stop()
		c.move(c.members[2], "c2")
		c.start(c.members[1:]...)
		c.lead(b)
		c.works()
	})
}

func TestMembersSwapTheirAddresses(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b", "c").startAll()
		c.move(c.members[1], "c")
		c.move(c.members[2], "b")
		c.start(c.members[1:]...)
		for _, m := range c.members[1:] {
			c.lead(m)
			c.works()
		}
	})
}

func TestAMemberMovesWithAutomaticMembership(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b", "c").startAll("--auto-membership")
		c.start(c.move(c.members[1], "b2"))
		time.Sleep(5 * time.Second) // the others have checked its services
		c.works()
	})
}

func TestServicesAreDialledAtEveryURL(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b", "c")
		closed := func(p *process) string { return p.url(1) }
		initial := "--initial-cluster="
		for _, m := range c.members {
			m.flags = []string{"--initial-advertise-peer-urls=" + closed(m) + "," + m.peerURL()}
			initial += fmt.Sprintf("%s=%s,%[1]s=%[3]s,", m.name, closed(m), m.peerURL())
		}
		if split {
			for _, s := range c.services[1:] {
				s.flags = []string{"--advertise-peer-urls=" + closed(s) + "," + s.peerURL()}
			}
		}
		c.startAll(initial[:len(initial)-1])
		time.Sleep(10 * time.Second) // a lease-service reports by then that it is not dialled
		c.works()
	})
}

func TestAnEndpointThatCannotReachTheLeaderIsUnhealthy(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		network := relay.New()
		t.Cleanup(network.Close)
		c := newCluster(t, true, "prod", "a", "b", "c")
		initial := "--initial-cluster="
		var urls []string
		for _, m := range c.members {
			port, err := network.Listen(t.Context(), m.machine, world.Current().Machine(m.machine).IP().String()+":2380")
			require.NoError(t, err)
			urls = append(urls, m.url(port))
			m.flags, initial = []string{"--initial-advertise-peer-urls=" + m.url(port)}, initial+m.name+"="+m.url(port)+","
		}
		for _, s := range c.services {
			s.flags = []string{"--consensus-endpoints=" + urls[0]}
		}
		c.startAll(initial[:len(initial)-1]).lead(c.members[1])
		proxy := c.services[0]
		network.Inject(relay.Fault{From: proxy.machine, To: "b", Mode: relay.Refused})
		proxy.answers("/health", http.StatusServiceUnavailable, `leader \"b\"`)
		proxy.answers("/readyz", http.StatusServiceUnavailable, `leader "b"`)
		network.Heal()
		c.works()
	})
}

func TestMembersShareAName(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a").startAll()
		for _, machine := range []string{"b", "c"} {
			m := c.newMember(machine)
			initial := "--initial-cluster=a=" + m.peerURL()
			for _, other := range c.members {
				initial += fmt.Sprintf(",other-%s=%s", other.machine, other.peerURL())
			}
			m.name, m.flags = "a", []string{initial}
			c.join(m)
		}
		var twins []*process
		if split {
			for _, first := range c.services[1:] {
				twin := c.newProcess(first.program, first.machine+"-twin")
				twin.name, twins = first.name, append(twins, twin)
			}
			c.start(twins...)
		}
		c.lead(c.members[0])
		c.works()
		for _, p := range append(twins, c.members[2]) {
			require.NoError(t, p.run.Signal(syscall.SIGSTOP))
		}
		time.Sleep(6 * time.Second)
		serves(c.endpoints()[:min(2, len(c.endpoints()))]...)
		staysHealthy(t, c.endpoints()[0])
	})
}

func TestAMemberThatJoinedChangesItsName(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := newCluster(t, split, "prod", "a", "b").startAll()
		m := c.newMember("c")
		c.join(m)
		id := m.id()
		m.run.Kill()
		m.name = "renamed"
		c.start(m)
		require.Equal(t, id, m.id())
		c.works()
		c.reports(0, "renamed")

		// With another name and another address, the data directory may just be the wrong one.
		c.move(m, "c2").name = "again"
		c.launch(m)
		require.Equal(t, 1, m.run.ExitCode(t))
		require.Contains(t, m.run.Output(), "member update")
		client := c.endpoints()[0].client()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberUpdate(ctx, id, []string{m.peerURL()})
			return err
		})
		c.start(m)
		c.works()
	})
}
