package reachability

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// short are the TTLs of most tests, in seconds.
var short = []int64{2, 3, 5}

// leasesLeaveFollower expects that the follower, once it cannot be dialled, gives up its leases and loses none.
func leasesLeaveFollower(r *rig) (check func()) {
	kept, expired := r.keep(short, r.leader, r.other), r.abandon(r.leader)
	return func() {
		kept.survive(4)
		r.awaitWithdrawn(r.follower, r.leader)
		expired()
		kept.revoke()
	}
}

// leasesSurvive expects that the follower's leases move before clientv3 gives them up, although the leader
// may still receive what the follower sends.
func leasesSurvive(r *rig) (check func()) {
	kept := r.keep([]int64{9}, r.leader, r.other)
	return func() { kept.survive(1) }
}

// leasesStay expects that no lease of proxy1 moves or is lost, because the other proxy reaches the owners.
func leasesStay(r *rig) (check func()) {
	kept := r.keep(short, "proxy1")
	epoch := r.epoch("lease1")
	return func() {
		kept.survive(4)
		kept.revoke()
		require.Equal(r.t, epoch, r.epoch("lease1"))
	}
}

func TestFollowerPortRefused(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		check := leasesLeaveFollower(r)
		r.block(relay.Refused, r.follower)
		check()
	})
}

// The leader keeps its connections to every owner, so no lease moves. They also carry the renewals and
// revokes of a follower that is cut off from the other one.
func TestLeasesBehindACutLink(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		kept := r.keep([]int64{2, 3, 5, 8}, r.leader, r.other)
		epoch := r.epoch(r.leader)
		for _, name := range []string{r.leader, r.follower} {
			r.network.Inject(relay.Fault{To: name, Mode: relay.Held, OnlyNew: true})
		}
		r.cut(relay.Held, r.follower, r.other)
		kept.survive(4)
		require.Equal(t, epoch, r.epoch(r.leader))
		kept.revoke()
	})
}

// The leader loses its quorum. The TTL is long enough for clientv3 to wait out the election.
func TestLeaderPortDropped(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.StandaloneCluster)
		kept := r.keep([]int64{10}, r.follower, r.other)
		r.block(relay.Held, r.leader)
		kept.survive(3)
		r.awaitWithdrawn(r.leader, r.follower)
		kept.revoke()
	})
}

func TestLearnerWithClosedPort(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, withSecret(framework.Standalone))
		kept := r.keep(short, "s1")
		url := r.Reserve(t, "s2")
		r.block(relay.Refused, "s2")
		added, err := r.Client(t).MemberAddAsLearner(t.Context(), []string{url})
		require.NoError(t, err)
		r.LaunchJoin(t, "s2", added.Members)
		kept.survive(4)
		r.awaitWithdrawn("s2", "s1")

		r.network.Heal()
		r.AwaitReady(t, "s2")
		harness.Promote(t, r.ClientAt(t, r.ClientURL("s1")), added.Member.ID) // only a voter owns leases
		require.Eventually(t, func() bool { return r.owned("s2") > 0 }, leaseTimeout, poll)
		kept.survive(1)
		kept.revoke()
	})
}

// leasesLeaveInstance is like leasesLeaveFollower for lease1, which also becomes unhealthy.
func leasesLeaveInstance(r *rig) (check func()) {
	kept, expired := r.keep(short, "proxy1", "proxy2"), r.abandon("proxy1")
	return func() {
		kept.survive(4)
		r.awaitWithdrawn("lease1", "proxy1")
		code, body := framework.Get(r.t, harness.HTTPURL(r.Cluster, "lease1")+"/health")
		require.Equal(r.t, http.StatusServiceUnavailable, code)
		require.Contains(r.t, body, problem)
		expired()
		kept.revoke()
	}
}

func TestLeaseServicePortDropped(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		check := leasesLeaveInstance(r)
		r.block(relay.Held, "lease1")
		check()
	})
}

// An instance stays the owner, and the nodes forward all renewals to it.
func TestEveryLeaseServiceUnreachable(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		kept, expired := r.keep(short, "proxy1", "proxy2"), r.abandon("proxy1")
		epoch := r.epoch("lease1")
		r.block(relay.Refused, "lease1")
		r.block(relay.Held, "lease2")
		kept.survive(4)
		require.Eventually(t, func() bool { return strings.Count(r.Output(t), problem) == 2 }, leaseTimeout, poll)
		expired()
		require.LessOrEqual(t, r.epoch("lease1"), epoch+1)
		kept.revoke()
	})
}

// The link fails and recovers with each round of renewals, and the leases move at most once.
func TestFlappingPort(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, framework.Split)
		kept := r.keep([]int64{2, 3}, "proxy1", "proxy2")
		epoch := r.epoch("lease1")
		for _, fault := range []relay.Mode{relay.Held, relay.Refused, relay.Held} {
			r.block(fault, "lease1")
			kept.survive(2)
			r.network.Heal()
			kept.survive(1)
		}
		require.LessOrEqual(t, r.epoch("lease1"), epoch+1)
		kept.revoke()
	})
}
