package reachability

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// outageLength is how long the outages of these tests last.
const outageLength = 3 * time.Second

// restart ends processes with a signal, all at once, and starts them again after the given time.
func (r *rig) restart(signal syscall.Signal, down time.Duration, names ...string) {
	for _, name := range names {
		r.Kill(r.t, name, signal)
	}
	for _, name := range names {
		r.Wait(r.t, name)
	}
	time.Sleep(down)
	r.StartAll(r.t, names...)
}

// grantMany grants enough leases that every instance very likely owns one.
func (r *rig) grantMany(client *clientv3.Client, ttl time.Duration) (ids []clientv3.LeaseID) {
	for range 16 {
		granted, err := harness.GrantAnywhere(bounded(r.t), client, int64(ttl.Seconds()))
		require.NoError(r.t, err)
		ids = append(ids, granted.ID)
	}
	return ids
}

// countLeases returns the number of leases that exist.
func (r *rig) countLeases(client *clientv3.Client) int {
	list, err := client.Leases(bounded(r.t))
	require.NoError(r.t, err)
	return len(list.Leases)
}

// outage is a fault that can refuse a renewal of any lease. happen returns when it is over.
type outage struct {
	name   string
	start  func(testing.TB, framework.Options) *framework.Cluster
	happen func(*rig)
}

func outages() []outage {
	restart := func(signal syscall.Signal, names func(*rig) []string) func(*rig) {
		return func(r *rig) { r.restart(signal, outageLength, names(r)...) }
	}
	named := func(names ...string) func(*rig) []string { return func(*rig) []string { return names } }
	members := func(r *rig) []string { return harness.Members(r.Cluster) }
	leader := func(r *rig) []string { return []string{r.leader} }
	owners, proxies := named("lease1", "lease2"), named("proxy1", "proxy2")
	transfer := func(r *rig) { harness.MoveLeader(r.t, r.Cluster, r.follower) }
	partition := func(r *rig) {
		r.cut(relay.Held, r.leader, r.follower, r.other)
		r.cut(relay.Held, r.follower, r.other)
		time.Sleep(outageLength)
		r.network.Heal()
	}
	return []outage{
		{"stop the only member", framework.Standalone, restart(syscall.SIGTERM, named("s1"))},
		{"kill the only member", framework.Standalone, restart(syscall.SIGKILL, named("s1"))},
		{"stop all members", framework.StandaloneCluster, restart(syscall.SIGTERM, members)},
		{"kill all members", framework.StandaloneCluster, restart(syscall.SIGKILL, members)},
		{"stop the leader", framework.StandaloneCluster, restart(syscall.SIGTERM, leader)},
		{"kill the leader", framework.StandaloneCluster, restart(syscall.SIGKILL, leader)},
		{"transfer the leadership", framework.StandaloneCluster, transfer},
		{"lose the quorum", framework.StandaloneCluster, partition},
		{"split: kill all nodes", framework.Split, restart(syscall.SIGKILL, members)},
		{"split: kill the leader", framework.Split, restart(syscall.SIGKILL, leader)},
		{"split: lose the quorum", framework.Split, partition},
		{"split: stop the owners", framework.Split, restart(syscall.SIGTERM, owners)},
		{"split: kill the owners", framework.Split, restart(syscall.SIGKILL, owners)},
		{"split: stop the proxies", framework.Split, restart(syscall.SIGTERM, proxies)},
		{"split: kill the proxies", framework.Split, restart(syscall.SIGKILL, proxies)},
	}
}

// A service renews a lease of 30 s every 20 s, and does not repeat the renewal that an outage refuses. Its lease
// survives that, again after each renewal. A lease that is not renewed gains nothing from a second outage.
func TestAnOutageRestartsALeaseOnce(t *testing.T) {
	t.Parallel()
	const ttl, period = 30 * time.Second, 20 * time.Second
	for _, test := range outages() {
		sim.Run(t, test.name, func(t *testing.T) {
			r := startRig(t, test.start)
			client := r.Client(t)
			kept := r.grantMany(client, ttl)
			r.grantMany(client, ttl)
			began := time.Now()
			sleepUntil := func(at time.Duration) { time.Sleep(time.Until(began.Add(at))) }
			happen := func() {
				if len(r.Processes()) > 1 {
					r.assignRoles()
				}
				test.happen(r)
			}
			renew := func() {
				for _, id := range kept {
					_, err := client.KeepAliveOnce(bounded(t), id)
					require.NoError(t, err, "%v after the grant", time.Since(began))
				}
			}

			sleepUntil(period - time.Second)
			happen()
			sleepUntil(2 * period)
			require.Equal(t, 2*len(kept), r.countLeases(client), "the first outage restarts every lease")
			renew()

			sleepUntil(2*period + 5*time.Second)
			happen()
			sleepUntil(3*period + 12*time.Second)
			require.Equal(t, len(kept), r.countLeases(client), "the second restarts only those that were renewed")
			renew()
		})
	}
}

// The lease of a dead client ends although the only member never runs for long.
func TestLeasesEndInARestartLoop(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	for _, test := range []struct {
		name   string
		signal syscall.Signal
		uptime time.Duration
	}{
		{"stop after 5s", syscall.SIGTERM, 5 * time.Second},
		{"stop after 2s", syscall.SIGTERM, 2 * time.Second},
		{"stop after 500ms", syscall.SIGTERM, 500 * time.Millisecond},
		{"kill after 4s", syscall.SIGKILL, 4 * time.Second},
	} {
		sim.Run(t, test.name, func(t *testing.T) {
			r := startRig(t, framework.Standalone)
			client := r.Client(t)
			r.grantMany(client, ttl)
			began := time.Now()
			for r.countLeases(client) > 0 {
				require.Less(t, time.Since(began), 4*ttl, "the leases still exist")
				r.restart(test.signal, 0, "s1")
				time.Sleep(test.uptime)
			}
			require.Greater(t, time.Since(began), ttl)
		})
	}
}

// A follower or one of several proxies is no outage for the leases of other processes: as in etcd, the lock of a
// client that fails together with it ends on time.
func TestLosingOneEndpointRestartsNoLease(t *testing.T) {
	t.Parallel()
	const ttl = 20 * time.Second
	for name, start := range shapes() {
		sim.Run(t, name, func(t *testing.T) {
			r := startRig(t, start)
			client := r.ClientAt(t, r.ClientURL(r.writer))
			_, err := client.Grant(bounded(t), int64(ttl.Seconds())) // a standalone leader owns it
			require.NoError(t, err)
			end := time.Now().Add(ttl + 2*time.Second)
			time.Sleep(ttl / 2)
			r.restart(syscall.SIGKILL, outageLength, r.watched)
			time.Sleep(time.Until(end))
			require.Zero(t, r.countLeases(client))
		})
	}
}

func shapes() map[string]func(testing.TB, framework.Options) *framework.Cluster {
	return map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	}
}
