package reachability

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/lone"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// sites is a cluster whose leader is at site 1. A site has the processes whose names end in its number,
// and the first also NATS.
type sites struct {
	*rig
	trip time.Duration
	// serving has the processes that serve clients at the leader's site and at a follower's.
	serving []string
	// atFollower is a connection to the second of them.
	atFollower *grpc.ClientConn
}

type startFunc = func(testing.TB, framework.Options) *framework.Cluster

func eachShape(t *testing.T, test func(*testing.T, startFunc)) {
	t.Helper()
	t.Parallel()
	sim.Run(t, "standalone", func(t *testing.T) { test(t, framework.StandaloneCluster) })
	sim.Run(t, "split", func(t *testing.T) { test(t, framework.Split) })
}

// siteOf returns the number of a process's site.
func siteOf(name string) string { return strings.Replace(name[len(name)-1:], "s", "1", 1) }

func startSites(t *testing.T, start startFunc, trip time.Duration, nodeFlags ...string) *sites {
	t.Helper()
	r := startRigWith(t, func(tb testing.TB, network *relay.Network, options framework.Options) *framework.Cluster {
		tb.Helper()
		names := strings.Fields("s1 s2 s3 n1 n2 n3 proxy1 proxy2 hub1 hub2 lease1 lease2 nats")
		options.Extra = map[string][]string{}
		for _, from := range names {
			if from != "nats" && from[0] != 's' && from[0] != 'l' {
				options.Extra[from] = []string{"--zone", "site" + siteOf(from)}
			}
			if from[0] == 's' || from[0] == 'n' && from != "nats" {
				options.Extra[from] = append(options.Extra[from], nodeFlags...)
			}
			for _, to := range names {
				if siteOf(from) != siteOf(to) {
					network.Inject(relay.Fault{From: from, To: to, Distance: trip / 2})
				}
			}
		}
		return start(tb, options)
	})
	harness.MoveLeader(t, r.Cluster, harness.Members(r.Cluster)[0])
	r.assignRoles()
	serving, _ := r.frontends()
	slices.Sort(serving)
	time.Sleep(10 * time.Second) // simulated; far lease-services leave after 3 s, and proxies probe the others each second
	return &sites{rig: r, trip: trip, serving: serving[:2], atFollower: r.Conn(t, r.ClientURL(serving[1]))}
}

func (s *sites) client(site int) *clientv3.Client {
	return s.ClientAt(s.t, s.ClientURL(s.serving[site]))
}

func (s *sites) lone(client *clientv3.Client) *lone.Client {
	return lone.NewClient(client, client.ActiveConnection(), s.atFollower, s.trip)
}

// trips returns the round trips that most of seven measurements do not exceed. Periodic work delays a few.
func (s *sites) trips(measure func(context.Context) (time.Duration, error)) float64 {
	var all []time.Duration
	for range 7 {
		took, err := measure(bounded(s.t))
		require.NoError(s.t, err)
		all = append(all, took)
	}
	slices.Sort(all)
	return float64(all[4]) / float64(s.trip)
}

func (s *sites) tripsOf(client *lone.Client, name string) float64 {
	calls := lone.Calls()
	call := calls[slices.IndexFunc(calls, func(c lone.Call) bool { return c.Name == name })]
	return s.trips(func(ctx context.Context) (time.Duration, error) { return client.Time(ctx, call) })
}

// roundTrips returns those of each call between three voters, for a client at the leader's site and at a follower's.
func (s *sites) roundTrips() map[string][2]float64 {
	want := map[string][2]float64{
		"put": {1, 1}, "delete": {1, 1}, "grant": {1, 1}, "event": {1, 1}, "follower-event": {1.5, 1},
		"get": {1, 1}, "list": {1, 1}, "members": {1, 1}, "update": {2, 2}, "lock": {3, 3},
		"resume": {0, 0}, "watch": {0, 0}, "progress": {0, 0},
		"status": {0, 0}, "session": {1, 2}, "ttl": {0, 1}, "revoke": {1, 1},
	}
	if s.Name == "split" {
		want["status"] = [2]float64{0, 1} // a separate proxy reports the leader's
		// The leader publishes the events, once it has committed them.
		want["event"], want["follower-event"], want["lock"] = [2]float64{1, 2}, [2]float64{1.5, 2}, [2]float64{3, 4}
	}
	return want
}

// slack is the round trips that syncs and the links within a site may add.
const slack = 0.2

func (s *sites) checkTrips(want map[string][2]float64) {
	for site, name := range s.serving {
		client := s.lone(s.client(site))
		for _, call := range slices.Sorted(maps.Keys(want)) {
			assert.InDelta(s.t, want[call][site], s.tripsOf(client, call), slack, "%s at %s", call, name)
		}
	}
}

func TestRoundTripsBesideOtherClients(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		others := make(chan error, 1)
		clients := []pb.KVClient{pb.NewKVClient(s.client(0).ActiveConnection()), pb.NewKVClient(s.atFollower)}
		go func() { others <- lone.Others(ctx, clients...) }()
		want := s.roundTrips()
		maps.DeleteFunc(want, func(call string, _ [2]float64) bool { // these take long to prepare
			return slices.Contains([]string{"resume", "ttl", "revoke", "event"}, call)
		})
		if s.Name == "split" { // it covers the writes that a follower has applied, and the leader publishes
			want["progress"] = [2]float64{0, 1}
		}
		s.checkTrips(want)
		stop()
		require.NoError(t, <-others)
	})
}

func TestRoundTripsWithoutEarlyCommit(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond, "--early-commit=false")
		s.checkTrips(map[string][2]float64{"put": {1, 2}, "follower-event": {1.5, 2}, "get": {1, 1}})
	})
}

func TestRoundTrips(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		want := s.roundTrips()
		require.Len(t, want, len(lone.Calls()))
		s.checkTrips(want)
		for _, name := range s.serving {
			for _, path := range []string{"/livez", "/health?serializable=true"} {
				assert.InDelta(t, 0, s.trips(func(context.Context) (time.Duration, error) {
					began := time.Now()
					code, body := s.Get(t, s.ClientURL(name)+path) //nolint:contextcheck // it has its own timeout
					require.Equal(t, http.StatusOK, code, body)
					return time.Since(began), nil
				}), slack, "%s at %s", path, name)
			}
		}
	})
}

// The barrier that checks a resumed watch is still on its way when the next request arrives.
func TestAWatchFromNowDoesNotWaitForAResumedOne(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		for site, name := range s.serving {
			client := s.client(site)
			assert.InDelta(t, 0, s.trips(func(ctx context.Context) (time.Duration, error) {
				resumed := <-client.Watch(ctx, "resumed", clientv3.WithRev(1), clientv3.WithCreatedNotify())
				time.Sleep(time.Millisecond) // simulated; the barrier has left
				began := time.Now()
				created := <-client.Watch(ctx, "new", clientv3.WithCreatedNotify())
				return time.Since(began), errors.Join(resumed.Err(), created.Err())
			}), 0.2, name)
		}
	})
}

// Between near members, each site can own leases.
func TestTheFirstKeepAliveTakesOneRoundTrip(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 4*time.Millisecond)
		for site, name := range s.serving {
			client := s.lone(s.client(site))
			for range 3 {
				assert.Less(t, s.tripsOf(client, "session"), s.tripsOf(client, "grant")+1.3, name)
			}
		}
	})
}

func TestANearLeaderOwnsTheLeasesThatItGrants(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := startSites(t, framework.StandaloneCluster, 8*time.Millisecond)
		leader := s.serving[0]
		for site, name := range s.serving {
			client, before := s.lone(s.client(site)), s.owned(leader)
			grant := s.tripsOf(client, "grant")
			toLeader := float64(min(site, 1))
			assert.InDelta(t, toLeader, s.tripsOf(client, "ttl"), slack, name)
			assert.Equal(t, before+14, s.owned(leader), "the leader owns the seven leases of each measurement")
			assert.InDelta(t, grant+toLeader, s.tripsOf(client, "session"), slack, name)
			assert.InDelta(t, grant, s.tripsOf(client, "revoke"), slack, name)
		}
	})
}

func TestResumingWatchesCostsNoRoundTripEach(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		resume := func(client *clientv3.Client) {
			first, err := s.lone(client).ResumeMany(bounded(t), 1) // with auth, a stream begins with a login
			require.NoError(t, err)
			all, err := s.lone(client).ResumeMany(bounded(t), 200)
			require.NoError(t, err)
			require.Less(t, all-first, 3*s.trip)
		}
		resume(s.client(1))
		harness.EnableAuth(t, s.client(0), "secret")
		resume(harness.Login(t, "root", "secret", s.ClientURL(s.serving[1])))
	})
}

func TestAResumedWatchSeesACompactionAtAnotherSite(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		near, far, ctx := s.client(0), s.client(1), bounded(t)
		require.True(t, (<-far.Watch(ctx, "k", clientv3.WithCreatedNotify())).Created) // its hub has the events
		var revision int64
		for range 3 {
			put, err := near.Put(ctx, "k", "")
			require.NoError(t, err)
			revision = put.Header.Revision
		}
		_, err := near.Compact(ctx, revision)
		require.NoError(t, err)
		response := <-far.Watch(ctx, "k", clientv3.WithRev(revision-1))
		require.ErrorIs(t, response.Err(), rpctypes.ErrCompacted)
		require.Equal(t, revision, response.CompactRevision)
	})
}

func TestTheHeaderOfAResumedWatchHasTheProxysWrites(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		writer, watcher, ctx := s.client(1), s.client(1), bounded(t)
		for range 5 {
			put, err := writer.Put(ctx, "k", "")
			require.NoError(t, err)
			created := <-watcher.Watch(ctx, "other", clientv3.WithRev(1), clientv3.WithCreatedNotify())
			require.Equal(t, put.Header.Revision, created.Header.Revision)
			require.Equal(t, put.Header.ClusterId, created.Header.ClusterId)
		}
		if s.Name != "split" { // as in etcd, a member also reports the writes that it has applied for others
			put, err := s.client(0).Put(ctx, "k", "") // the follower applies it before the leader answers
			require.NoError(t, err)
			created := <-s.client(1).Watch(ctx, "other", clientv3.WithRev(1), clientv3.WithCreatedNotify())
			require.Equal(t, put.Header.Revision, created.Header.Revision)
		}
	})
}

// Other clients create watches and write all the time, so barriers overlap and members have newer states.
func TestAWatchFromNowGetsThePutsAfterItsRequest(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		for site := range s.serving {
			client, other := s.client(site), s.client(site)
			for i := range 10 {
				ctx, key := bounded(t), fmt.Sprint("k", site, i)
				before, err := client.Put(ctx, key, "before")
				require.NoError(t, err)
				go other.Watch(ctx, "other")
				time.Sleep(time.Duration(i) * s.trip / 10)
				put := make(chan error, 1)
				go func() {
					time.Sleep(2 * time.Millisecond)
					_, err := client.Put(ctx, key, "after")
					put <- err
				}()
				watch := client.Watch(ctx, key, clientv3.WithCreatedNotify())
				require.Equal(t, before.Header.Revision, (<-watch).Header.Revision)
				require.Equal(t, "after", string((<-watch).Events[0].Kv.Value))
				require.NoError(t, <-put)
			}
		}
	})
}

// An alarm raises no revision, and a follower applies it later than its proxy acknowledges it.
func TestStatusHasTheProxysWrites(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		client, ctx := s.client(1), bounded(t)
		maintenance := pb.NewMaintenanceClient(client.ActiveConnection())
		for _, action := range []pb.AlarmRequest_AlarmAction{pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE} {
			_, err := maintenance.Alarm(ctx, &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: pb.AlarmType_NOSPACE})
			require.NoError(t, err)
			status, err := maintenance.Status(ctx, &pb.StatusRequest{})
			require.NoError(t, err)
			require.Equal(t, action == pb.AlarmRequest_ACTIVATE, len(status.GetErrors()) > 0, status.GetErrors())
		}
	})
}

// The leader blocks the renewals for a far proxy. No keepalive or time to live that starts after the revoke may find
// the lease, even if the owner does not learn of the revoke.
func TestAFarRevokeBlocksRenewalsFirst(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := startSites(t, framework.Split, 50*time.Millisecond)
		near, far, ctx := s.client(0), s.client(1), bounded(t)
		_, err := far.Revoke(ctx, 12345)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
		lease, err := near.Grant(ctx, 60)
		require.NoError(t, err)
		_, err = near.KeepAliveOnce(ctx, lease.ID)
		require.NoError(t, err)

		s.cut(relay.Held, "nats", "lease1")
		began := time.Now()
		_, err = far.Revoke(ctx, lease.ID)
		require.NoError(t, err)
		require.Less(t, time.Since(began), s.trip*5/2)
		left, err := near.TimeToLive(ctx, lease.ID)
		require.NoError(t, err)
		require.EqualValues(t, -1, left.TTL)
		_, err = near.KeepAliveOnce(ctx, lease.ID)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
	})
}

// If the owner cannot reach the leader, the proxy blocks the renewals itself.
func TestAFarRevokeWorksWithoutTheLeadersHelp(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := startSites(t, framework.Split, 50*time.Millisecond)
		near, far, ctx := s.client(0), s.client(1), bounded(t)
		lease, err := near.Grant(ctx, 60)
		require.NoError(t, err)
		_, err = near.KeepAliveOnce(ctx, lease.ID)
		require.NoError(t, err)

		s.cut(relay.Held, "lease1", "nats", s.leader)
		_, err = far.Revoke(ctx, lease.ID)
		require.NoError(t, err)
		_, err = near.KeepAliveOnce(ctx, lease.ID)
		require.ErrorIs(t, err, rpctypes.ErrLeaseNotFound)
	})
}
