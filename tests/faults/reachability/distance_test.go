package reachability

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

var farTrip = flag.Duration("round-trip", 550*time.Millisecond, "the round trip of TestFarMembers")

// startFar starts a cluster in which any two processes are a round trip apart. Its members have the timeouts that suit
// another round trip, tuned. The services of the split system get no flag.
func startFar(t *testing.T, start func(testing.TB, framework.Options) *framework.Cluster, trip, tuned time.Duration) *rig {
	t.Helper()
	timeouts := []string{fmt.Sprint("--heartbeat-interval=", tuned.Milliseconds()), fmt.Sprint("--election-timeout=", 10*tuned.Milliseconds())}
	return startRigWith(t, func(tb testing.TB, network *relay.Network, options framework.Options) *framework.Cluster {
		tb.Helper()
		via := options.Via
		options.Via = func(tb testing.TB, name string, port int) int {
			tb.Helper()
			network.Inject(relay.Fault{To: name, Distance: trip / 2})
			return via(tb, name, port)
		}
		options.Extra = map[string][]string{}
		for _, name := range []string{"s1", "s2", "s3", "n1", "n2", "n3"} {
			options.Extra[name] = timeouts
		}
		return start(tb, options)
	})
}

// frontends returns the processes that serve clients, and those that own leases.
func (r *rig) frontends() (serving, owners []string) {
	if r.Name == "split" {
		return []string{"proxy1", "proxy2"}, []string{"lease1", "lease2"}
	}
	members := []string{r.leader, r.other, r.follower}
	return members, members
}

func (r *rig) status(through string, flags ...string) string {
	args := append([]string{"status", "--endpoints", r.ClientURL(through)}, flags...)
	out, _ := harness.Holdfast(r.t, args...)
	return strings.Join(strings.Fields(out), " ")
}

// awaitHealthy waits until each process passes its health check.
func (r *rig) awaitHealthy(names ...string) {
	r.t.Helper()
	for _, name := range names {
		require.EventuallyWithT(r.t, func(ct *assert.CollectT) {
			code, body := framework.Get(r.t, harness.HTTPURL(r.Cluster, name)+"/health")
			require.Equal(ct, 200, code, "%s: %s", name, body)
		}, leaseTimeout, poll)
	}
}

// keepSteady renews leases at every frontend for longer than their TTL, and checks that no instance leaves meanwhile.
func (r *rig) keepSteady(ttl int64, through ...string) *leases {
	r.t.Helper()
	_, owners := r.frontends()
	r.awaitHealthy(owners...)
	kept := r.keep([]int64{ttl}, through...)
	if r.Name != "split" { // whose lease-services are equally far from the leader
		r.awaitSoleOwner(kept, owners...)
	}
	epoch := r.epoch(owners[0])
	kept.survive(4)
	require.Equal(r.t, epoch, r.epoch(owners[0]), "the lease-service membership changed")
	return kept
}

// awaitSoleOwner waits until one of the instances owns all leases, and returns it.
func (r *rig) awaitSoleOwner(kept *leases, among ...string) string {
	r.t.Helper()
	found := -1
	require.Eventually(r.t, func() bool {
		found = slices.IndexFunc(among, func(name string) bool { return r.owned(name) == len(kept.clients) })
		return found >= 0
	}, leaseTimeout, poll)
	return among[found]
}

// watchWithAuth enables auth, and checks that a watch at the named process gets events.
func (r *rig) watchWithAuth(name string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*leaseTimeout)
	defer cancel()
	user := workload.User{Name: "writer", Password: "secret", Key: "k"}
	client := r.ClientAt(r.t, r.ClientURL(name))
	require.NoError(r.t, workload.EnableAuth(ctx, client.ActiveConnection(), user))
	client = harness.Login(r.t, user.Name, user.Password, r.ClientURL(name))
	events := client.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithCreatedNotify())
	require.True(r.t, (<-events).Created)
	for i := range 3 {
		_, err := client.Put(ctx, "k", fmt.Sprint(i))
		require.NoError(r.t, err)
		select {
		case response := <-events:
			require.NoError(r.t, response.Err())
			require.Len(r.t, response.Events, 1)
		case <-time.After(timeout):
			require.FailNow(r.t, "the watch is silent")
		}
	}
}

func TestFarMembers(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		sim.Run(t, name+"/leases", func(t *testing.T) {
			r := startFar(t, start, *farTrip, *farTrip)
			serving, owners := r.frontends()
			kept := r.keepSteady(int64(20**farTrip/time.Second), serving[:2]...)
			status := r.status(serving[0])
			require.Contains(t, status, "ok: 3 of 3 voters")
			require.NotContains(t, status, "too short")
			hurried := r.status(serving[0], fmt.Sprint("--command-timeout=", *farTrip))
			require.Contains(t, hurried, "no response within --command-timeout", "members that had no time to answer are not down")

			// A standalone owner is the leader, and an election may take longer than clients wait.
			lost := owners[len(owners)-1]
			require.Equal(t, r.Name == "split", r.owned(lost) > 0)
			r.Kill(t, lost, syscall.SIGKILL)
			require.Eventually(t, func() bool {
				sum := 0
				for _, owner := range slices.DeleteFunc(slices.Clone(owners), func(name string) bool { return name == lost }) {
					sum += r.owned(owner)
				}
				return sum == len(kept.clients)
			}, leaseTimeout, poll)
			kept.survive(2)
		})
		sim.Run(t, name+"/auth", func(t *testing.T) {
			r := startFar(t, start, *farTrip, *farTrip)
			r.watchWithAuth(r.watched)
		})
	}
}

// Each site has the processes whose names end in its number.
func TestOwnersFollowTheLeader(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRigWith(t, func(tb testing.TB, network *relay.Network, options framework.Options) *framework.Cluster {
				tb.Helper()
				names := []string{"s1", "s2", "s3", "n1", "n2", "n3", "proxy1", "proxy2", "lease1", "lease2"}
				for _, from := range names {
					for _, to := range names {
						if from[len(from)-1] != to[len(to)-1] {
							network.Inject(relay.Fault{From: from, To: to, Distance: 25 * time.Millisecond})
						}
					}
				}
				return start(tb, options)
			})
			serving, owners := r.frontends()
			slices.Sort(serving)
			kept := r.keep([]int64{10}, serving[0])
			for _, site := range []string{"1", "2"} {
				at := func(name string) bool { return strings.HasSuffix(name, site) }
				members := harness.Members(r.Cluster)
				harness.MoveLeader(t, r.Cluster, members[slices.IndexFunc(members, at)])
				r.awaitSoleOwner(kept, owners[slices.IndexFunc(owners, at)])
				kept.survive(1)
				r.awaitHealthy(owners...)
			}
			require.Contains(t, r.status(serving[0]), "ok: 3 of 3 voters")

			r.Kill(t, owners[slices.IndexFunc(owners, func(name string) bool { return strings.HasSuffix(name, "2") })], syscall.SIGKILL)
			kept.survive(3)
		})
	}
}

// etcd works at this distance without tuning.
func TestFarMembersWithDefaultTimeouts(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startFar(t, framework.StandaloneCluster, 300*time.Millisecond, 100*time.Millisecond)
		serving, _ := r.frontends()
		r.keepSteady(5, serving...)
		require.Regexp(t, `too short for a round trip of 3\d\d ms.* Set --heartbeat-interval 3[05]0 --election-timeout 3[05]00 on every voter`, r.status(r.leader))
		r.watchWithAuth(r.follower)
	})
}

// The leader dials a joining member, which takes longer here than the leader's own timeouts allow.
func TestFarReplicaJoinsVotersWithDefaultTimeouts(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, func(tb testing.TB, options framework.Options) *framework.Cluster {
			tb.Helper()
			options.Args = []string{"--auto-membership"}
			return framework.Standalone(tb, options)
		})
		r.network.Inject(relay.Fault{To: "s2", Distance: 550 * time.Millisecond})
		r.Reserve(t, "s2")
		r.LaunchNew(t, "s2", "--replica=true", "--heartbeat-interval=1100", "--election-timeout=11000")
		client := r.Client(t)
		require.Eventually(t, func() bool {
			list, err := client.MemberList(bounded(t))
			return err == nil && len(list.Members) == 2
		}, leaseTimeout, poll)
	})
}

func TestFarReplicaWithDefaultTimeoutsServes(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := startRig(t, func(tb testing.TB, options framework.Options) *framework.Cluster {
			tb.Helper()
			options.Args = []string{"--auto-membership"}
			return framework.Standalone(tb, options)
		})
		r.Reserve(t, "s2")
		r.StartNew(t, "s2", "--replica=true")
		r.Kill(t, "s2", syscall.SIGKILL)
		r.network.Inject(relay.Fault{To: "s2", Mutual: true, Distance: 550 * time.Millisecond})
		r.Start(t, "s2")
		_, err := r.ClientAt(t, r.ClientURL("s2")).Get(bounded(t), "k")
		require.NoError(t, err)
	})
}
