package reachability

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// staleMax is how long a watch that requires a leader may miss a write and stay open.
const staleMax = 5 * time.Second

// staleCase is a fault, and what the clients of the watched process get while it lasts.
type staleCase struct {
	name  string
	start func(testing.TB, framework.Options) *framework.Cluster
	// processes is set if start needs real processes, for etcd or a released build.
	processes bool
	// prepare, if set, runs before the first watch.
	prepare func(t *testing.T, r *rig)
	fault   func(t *testing.T, r *rig)
	// leases, if set, grants leases just before the fault. Its result checks them while the fault lasts.
	leases func(r *rig) (check func())
	// delivers is set if watches get their events, and healthy if reads and writes work too.
	delivers, healthy bool
	// serving is set if the gRPC health service says so although the process is unhealthy.
	serving bool
}

func staleCases() []staleCase {
	members, split := framework.StandaloneCluster, framework.Split
	linkDropped := func(_ *testing.T, r *rig) { r.cut(relay.Held, r.follower, r.leader) }
	return []staleCase{
		{name: "etcd", start: framework.EtcdCluster, processes: true, fault: linkDropped, serving: true},
		{name: "link dropped with auth on", start: members, prepare: enableAuth, fault: linkDropped, delivers: true},
		{name: "link dropped beside the latest release", start: latestMembers, processes: true, prepare: upgradeWatched, fault: linkDropped, delivers: true},
		{name: "link refused", start: members, delivers: true, fault: func(_ *testing.T, r *rig) { r.cut(relay.Refused, r.follower, r.leader) }},
		{name: "link dropped from the leader", start: members, leases: leasesSurvive, delivers: true, fault: func(_ *testing.T, r *rig) {
			r.drop(r.leader, r.follower)
		}},
		{name: "link dropped to the leader", start: members, delivers: true, fault: func(_ *testing.T, r *rig) { r.drop(r.follower, r.leader) }},
		{name: "follower cannot be dialled", start: members, leases: leasesLeaveFollower, delivers: true, healthy: true, fault: func(_ *testing.T, r *rig) {
			r.block(relay.Held, r.follower)
		}},
		{name: "learner cannot be dialled", start: members, prepare: addLearner, delivers: true, healthy: true, fault: func(_ *testing.T, r *rig) {
			r.block(relay.Refused, r.watched)
		}},
		{
			name: "leader cut off", start: members, serving: true,
			prepare: func(_ *testing.T, r *rig) { r.watched = r.leader },
			fault:   func(_ *testing.T, r *rig) { r.cut(relay.Held, r.leader, r.follower, r.other) },
		},
		{name: "one stale hub", start: split, delivers: true, healthy: true, fault: func(t *testing.T, r *rig) {
			t.Helper()
			used := "hub1"
			if harness.Metric(t, r.Cluster, used, "holdfast_watch_hub_watchers") == 0 {
				used = "hub2"
			}
			r.staleHub(used)
		}},
		{name: "only a stale hub", start: split, fault: func(_ *testing.T, r *rig) {
			r.staleHub("hub1")
			r.cut(relay.Refused, "proxy1", "hub2")
		}},
		{name: "only a hub with one stale and one current follower", start: split, delivers: true, healthy: true, fault: func(_ *testing.T, r *rig) {
			r.cut(relay.Held, r.leader, r.follower, "hub1")
			r.cut(relay.Held, "hub1", "nats")
			r.cut(relay.Refused, "proxy1", "hub2")
		}},
		{name: "only a stale node", start: split, fault: func(_ *testing.T, r *rig) {
			r.cut(relay.Held, r.follower, r.leader, r.other)
			r.cut(relay.Held, "proxy1", r.leader, r.other, "hub1", "hub2")
		}},
		{name: "no hub or lease-service reached", start: split, leases: leasesStay, fault: func(_ *testing.T, r *rig) {
			r.cut(relay.Held, "proxy1", "hub1", "hub2", "lease1", "lease2")
		}},
		{name: "all hubs down", start: split, healthy: true, fault: func(t *testing.T, r *rig) {
			t.Helper()
			r.killed = []string{"hub1", "hub2"}
			for _, name := range r.killed {
				r.Kill(t, name, syscall.SIGKILL)
			}
		}},
	}
}

// A watch whose source stops gets its events another way. If there is none and it requires a leader, it ends.
// The health checks report what clients get, and after the fault no event is lost or repeated.
func TestWatchDoesNotGoStale(t *testing.T) {
	t.Parallel()
	for _, c := range staleCases() {
		sim.RunIf(t, !c.processes, c.name, func(t *testing.T) {
			r := startRig(t, c.start)
			if c.prepare != nil {
				c.prepare(t, r)
			}
			c.run(t, r)
		})
	}
}

func (c staleCase) run(t *testing.T, r *rig) {
	t.Helper()
	within, want := staleMax, rpctypes.ErrNoLeader.Error()
	if r.Name == "etcd-cluster" {
		within = timeout
	}
	if c.delivers {
		want = "during"
	}
	writer, requiring := r.ClientAt(t, r.ClientURL(r.writer)), clientv3.WithRequireLeader(t.Context())
	first := r.put(t, writer, "before")
	strict, tolerant := r.outcomes(requiring, t, first), r.outcomes(t.Context(), t, first)
	for _, outcomes := range []<-chan string{strict, tolerant} {
		require.Equal(t, "before", nextBy(time.Now().Add(timeout), outcomes))
	}

	checkLeases := func() {}
	if c.leases != nil {
		checkLeases = c.leases(r)
	}
	c.fault(t, r)
	missed := r.put(t, writer, "during")
	deadline, early := time.Now().Add(within), r.outcomes(requiring, t, missed)
	require.Equal(t, want, nextBy(deadline, strict), "a watch from before the fault")
	require.Equal(t, want, nextBy(time.Now().Add(within), early), "a watch from the start of the fault")
	if c.delivers {
		require.Equal(t, want, nextBy(deadline, tolerant), "a watch that requires no leader")
	}
	r.awaitHealth(t, c.healthy)
	require.Equal(t, want, nextBy(time.Now().Add(within), r.outcomes(requiring, t, missed)), "a new watch")
	require.Eventually(t, func() bool {
		check, err := healthpb.NewHealthClient(r.Conn(t, r.ClientURL(r.watched))).Check(bounded(t), &healthpb.HealthCheckRequest{})
		return err == nil && (check.Status == healthpb.HealthCheckResponse_SERVING) == (c.healthy || c.serving)
	}, timeout, 100*time.Millisecond, "the gRPC health service")
	if c.delivers {
		r.requireProgress(t, missed)
	}
	if c.healthy {
		client := r.ClientAt(t, r.ClientURL(r.watched))
		_, err := client.Put(bounded(t), "other", "")
		require.NoError(t, err)
		_, err = client.Get(bounded(t), "other")
		require.NoError(t, err)
	}
	if c.healthy && !c.delivers {
		_, body := framework.Get(t, r.ClientURL(r.watched)+"/health")
		require.Contains(t, body, "no watch-hub is running")
	}
	checkLeases()

	r.network.Heal()
	r.StartAll(t, r.killed...)
	require.Equal(t, "during", nextBy(time.Now().Add(timeout), r.outcomes(t.Context(), t, missed)), "a new watch after the fault")
	r.awaitHealth(t, true)
	last := r.put(t, writer, "after")
	remaining := []<-chan string{tolerant, r.outcomes(requiring, t, last)}
	if c.delivers {
		remaining = append(remaining, strict, early)
	} else {
		require.Equal(t, "during", nextBy(time.Now().Add(timeout), tolerant))
	}
	for _, outcomes := range remaining {
		require.Equal(t, "after", nextBy(time.Now().Add(timeout), outcomes))
	}
}

// Neither an election nor a pause of the whole machine ends a watch that requires a leader.
func TestWatchSurvivesBriefFaults(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone-cluster": framework.StandaloneCluster, "split": framework.Split,
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, start)
			writer := r.ClientAt(t, r.ClientURL(r.writer))
			strict := r.outcomes(clientv3.WithRequireLeader(t.Context()), t, r.put(t, writer, "before"))
			require.Equal(t, "before", nextBy(time.Now().Add(timeout), strict))

			r.cut(relay.Held, r.leader, r.follower, r.other)
			r.put(t, writer, "elected")
			require.Equal(t, "elected", nextBy(time.Now().Add(staleMax), strict))
			r.network.Heal()

			for _, name := range r.Processes() {
				r.Kill(t, name, syscall.SIGSTOP)
			}
			paused := nextBy(time.Now().Add(staleMax), strict)
			for _, name := range r.Processes() {
				r.Kill(t, name, syscall.SIGCONT)
			}
			require.Equal(t, "silence", paused)
			require.Equal(t, "silence", nextBy(time.Now().Add(staleMax), strict), "the cluster is idle")
			r.put(t, writer, "after")
			require.Equal(t, "after", nextBy(time.Now().Add(staleMax), strict))
		})
	}
}
