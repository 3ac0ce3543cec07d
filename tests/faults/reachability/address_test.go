package reachability

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// misdirect sends the callers of one process to another, like a name that resolves to an old address.
// Healing the network corrects the name, and closes no connection.
func (r *rig) misdirect(name, to string) {
	r.network.Inject(relay.Fault{To: name, Target: fmt.Sprint("127.0.0.1:", r.Ports[to].Peer)})
	r.network.Inject(relay.Fault{To: name, Mode: relay.Refused, OnlyEstablished: true})
}

// No lease is lost while other processes answer for the services, and the proxies find them again afterwards.
func TestServicesAtOldAddresses(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		check := leasesLeaveInstance(r)
		for _, name := range []string{"lease1", "hub1", "hub2"} {
			r.misdirect(name, "lease2")
		}
		check()

		r.network.Heal()
		r.keep(short, r.writer)
		require.Eventually(t, func() bool { return r.owned("lease1") > 0 }, leaseTimeout, poll, "lease1 stays passive")
		events := r.outcomes(t.Context(), t, r.put(t, r.Client(t), "after"))
		require.Equal(t, "after", nextBy(time.Now().Add(timeout), events))
	})
}

// The heartbeats of a member whose names for the others are mixed up can still reach the leader. It gets no
// keepalives that way, so it must leave the owners and stay away.
func TestAMemberThatReachesOnlyWrongMembersMovesNoLeases(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		kept := r.keep([]int64{9}, r.leader, r.other)
		for to, reached := range map[string]string{r.leader: r.other, r.other: r.leader} {
			r.network.Inject(relay.Fault{From: r.follower, To: to, Target: fmt.Sprint("127.0.0.1:", r.Ports[reached].Peer)})
			r.network.Inject(relay.Fault{From: r.follower, To: to, Mode: relay.Refused, OnlyEstablished: true})
		}
		r.block(relay.Held, r.follower)
		kept.survive(2)
		epoch := r.epoch(r.leader)
		kept.survive(4)
		require.Equal(t, epoch, r.epoch(r.leader), "the leases keep moving")
	})
}
