package reachability

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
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
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	// firstAnswerMax limits a call that begins together with a stall, and answerMax a later one.
	firstAnswerMax = 3 * time.Second
	answerMax      = 1500 * time.Millisecond
)

// hangDisks hangs the disks of members until the returned function is called or the test ends.
func (s *sites) hangDisks(names ...string) (release func()) {
	set := func(hangs bool) {
		for _, name := range names {
			world.Current().Machine(name).SetDiskHangs(hangs)
		}
	}
	set(true)
	s.t.Cleanup(func() { set(false) })
	return func() { set(false) }
}

// stall hangs the disks of both followers, and leaves a put of "k" in flight.
func (s *sites) stall(atLeader *clientv3.Client) (release func()) {
	release = s.hangDisks(s.follower, s.other)
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*s.trip)
	defer cancel()
	_, err := atLeader.Put(ctx, "k", "in flight")
	require.ErrorIs(s.t, err, context.DeadlineExceeded)
	return release
}

// joinReplica adds a read replica.
func (s *sites) joinReplica() (name string) {
	name = s.leader[:1] + "4"
	s.Join(s.t, name, harness.AddLearner(s.t, s.Cluster, s.client(0), name).Members, "--replica=true")
	time.Sleep(3 * time.Second) // simulated; it has passed its tests of reads
	return name
}

// acknowledged is the state that every answer must show. A new watch must show it only at the same endpoint.
type acknowledged struct {
	lease    clientv3.LeaseID
	revision int64 // of the put of "k"
	endpoint string
}

func acknowledge(t *testing.T, client *clientv3.Client) acknowledged {
	t.Helper()
	lease, err := client.Grant(bounded(t), 600)
	require.NoError(t, err)
	put, err := client.Put(bounded(t), "k", "acknowledged")
	require.NoError(t, err)
	return acknowledged{lease.ID, put.Header.Revision, client.Endpoints()[0]}
}

// localCalls returns the unary calls and the snapshot, which need no quorum with or without auth.
func (want acknowledged) localCalls(t *testing.T, client *clientv3.Client) map[string]func(context.Context) error {
	conn := client.ActiveConnection()
	maintenance := pb.NewMaintenanceClient(conn)
	return map[string]func(context.Context) error{
		"LeaseLeases": func(ctx context.Context) error {
			list, err := client.Leases(ctx)
			if err == nil {
				assert.Equal(t, []clientv3.LeaseStatus{{ID: want.lease}}, list.Leases)
			}
			return err
		},
		"Snapshot": func(ctx context.Context) error {
			return harness.SaveSnapshot(ctx, conn, filepath.Join(t.TempDir(), "saved.db"))
		},
		"Status": func(ctx context.Context) error { return errorOf(maintenance.Status(ctx, &pb.StatusRequest{})) },
		"HashKV": func(ctx context.Context) error { return errorOf(maintenance.HashKV(ctx, &pb.HashKVRequest{})) },
	}
}

func errorOf[T any](_ T, err error) error { return err }

// openedWatch is a watch from now, with the revision of its created response.
type openedWatch struct {
	responses clientv3.WatchChan
	revision  int64
}

// watchCalls returns the calls that create a watch. Those from now are sent to opened. The key "past"
// must have one event.
func (want acknowledged) watchCalls(
	t *testing.T, client *clientv3.Client, opened chan<- openedWatch,
) map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"a new watch": func(ctx context.Context) error {
			lasting, cancel := context.WithCancel(t.Context())
			defer context.AfterFunc(ctx, cancel)()
			watch := client.Watch(lasting, "k", clientv3.WithCreatedNotify()) //nolint:contextcheck // it outlives ctx
			if created := <-watch; created.Created {
				assert.LessOrEqual(t, created.Header.Revision, want.revision)
				if client.Endpoints()[0] == want.endpoint {
					assert.Equal(t, want.revision, created.Header.Revision)
				}
				opened <- openedWatch{watch, created.Header.Revision}
			}
			return ctx.Err()
		},
		"a watch from the past": func(ctx context.Context) error {
			if past := <-client.Watch(ctx, "past", clientv3.WithRev(1)); ctx.Err() == nil {
				assert.Len(t, past.Events, 1)
			}
			return ctx.Err()
		},
	}
}

// callAll starts the calls in group. Each must succeed within the limit.
func callAll(
	t *testing.T, group *sync.WaitGroup, at string, limit time.Duration, calls map[string]func(context.Context) error,
) {
	for name, call := range calls {
		group.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			assert.NoError(t, call(ctx), "%s at %s within %v", name, at, limit)
		})
	}
}

func TestAStalledClusterServesWhatNeedsNoQuorum(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		require.NoError(t, errorOf(s.client(0).Put(bounded(t), "past", "")))
		clients := map[string]*clientv3.Client{"the leader": s.client(0), "a follower": s.client(1)}
		if replica := s.joinReplica(); s.Name != "split" { // there, the proxies use it
			clients["a replica"] = s.ClientAt(t, s.ClientURL(replica))
		}
		s.hangDisks(harness.Members(s.Cluster)[1]) // this follower lacks what the answers must show
		want := acknowledge(t, s.client(0))
		release := s.stall(s.client(0))

		opened := make(chan openedWatch, 2*len(clients))
		for _, limit := range []time.Duration{firstAnswerMax, answerMax} {
			var calls sync.WaitGroup
			for at, client := range clients {
				callAll(t, &calls, at, limit, want.localCalls(t, client))
				callAll(t, &calls, at, limit, want.watchCalls(t, client, opened))
			}
			calls.Wait()
		}
		missed := <-clients["a follower"].Watch(testctx.Factory(5*time.Second)(t), "k", clientv3.WithRev(want.revision))
		require.Len(t, missed.Events, 1, "a watch must leave the hub of a member that lags, as in guarantee 8")
		for at, client := range clients {
			require.Error(t, errorOf(client.Get(bounded(t), "k")), "a linearizable read at %s", at)
		}

		release()
		close(opened)
		for watch := range opened {
			var values []string
			for !slices.Contains(values, "in flight") {
				select {
				case response := <-watch.responses:
					require.NotEmpty(t, response.Events)
					for _, event := range response.Events {
						values = append(values, string(event.Kv.Value))
					}
				case <-time.After(timeout):
					require.Fail(t, "a watch has missed the write that was in flight")
				}
			}
			if watch.revision < want.revision {
				require.Equal(t, []string{"acknowledged", "in flight"}, values)
			} else {
				require.Equal(t, []string{"in flight"}, values)
			}
		}
	})
}

// The other follower's heartbeats keep the leader in office, and this one still gets the leader's reports.
func TestAFollowerThatCannotReachAStalledLeaderServesWhatNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	sim.Test(t, cutOffDuringAStall)
}

func cutOffDuringAStall(t *testing.T) {
	s := startSites(t, framework.StandaloneCluster, 50*time.Millisecond)
	require.NoError(t, errorOf(s.client(0).Put(bounded(t), "past", "")))
	want := acknowledge(t, s.client(1))
	members := harness.Members(s.Cluster)
	s.hangDisks(members[2])
	s.network.Set(relay.Held, relay.Link{From: members[1], To: members[0]})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	// The follower still receives entries and may commit this one early, so it must not change the revision.
	require.Error(t, errorOf(s.client(0).Delete(ctx, "absent")))

	var calls sync.WaitGroup
	callAll(t, &calls, "the follower", firstAnswerMax, want.localCalls(t, s.client(1)))
	callAll(t, &calls, "the follower", firstAnswerMax, want.watchCalls(t, s.client(1), make(chan openedWatch, 1)))
	calls.Wait()
}

// Linearizable reads work, but a follower whose disk hangs cannot send a snapshot.
func TestAStallWithoutEarlyCommits(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond, "--early-commit=false")
		require.NoError(t, errorOf(s.client(0).Put(bounded(t), "past", "")))
		want := acknowledge(t, s.client(0))
		s.stall(s.client(0))
		time.Sleep(firstAnswerMax) // simulated
		var calls sync.WaitGroup
		for site, name := range s.serving {
			callAll(t, &calls, name, answerMax, want.localCalls(t, s.client(site)))
			callAll(t, &calls, name, answerMax, want.watchCalls(t, s.client(site), make(chan openedWatch, 1)))
		}
		calls.Wait()
	})
}

// The clients have logged in earlier, because a login needs a quorum.
func TestAStallWithAuth(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		want := acknowledge(t, s.client(0))
		require.NoError(t, errorOf(s.client(0).UserAdd(bounded(t), "guest", "secret")))
		harness.EnableAuth(t, s.client(0), "secret")
		roots, guest := []*clientv3.Client{s.login("root", 0), s.login("root", 1)}, s.login("guest", 0)
		s.stall(roots[0])

		var calls sync.WaitGroup
		for site, name := range s.serving {
			callAll(t, &calls, name, firstAnswerMax, want.localCalls(t, roots[site]))
		}
		calls.Wait()

		// The leader does not try to catch up before it refuses a call.
		within, future := testctx.Factory(answerMax), want.revision+10
		err := harness.SaveSnapshot(within(t), guest.ActiveConnection(), filepath.Join(t.TempDir(), "saved.db"))
		require.ErrorIs(t, err, rpctypes.ErrGRPCPermissionDenied)
		_, err = guest.Get(within(t), "k", clientv3.WithSerializable())
		require.ErrorIs(t, err, rpctypes.ErrPermissionDenied)
		_, err = roots[0].Get(within(t), "k", clientv3.WithSerializable(), clientv3.WithRev(future))
		require.ErrorIs(t, err, rpctypes.ErrFutureRev)
		maintenance := pb.NewMaintenanceClient(roots[0].ActiveConnection())
		_, err = maintenance.HashKV(within(t), &pb.HashKVRequest{Revision: future})
		require.ErrorIs(t, err, rpctypes.ErrGRPCFutureRev)
	})
}

// token is a client's credentials. With a password instead, clientv3 would log in again for each stream.
type token string

func (token) RequireTransportSecurity() bool { return false }

func (t token) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{rpctypes.TokenFieldNameGRPC: string(t)}, nil
}

func (s *sites) login(user string, site int) *clientv3.Client {
	login, err := s.client(site).Authenticate(bounded(s.t), user, "secret")
	require.NoError(s.t, err)
	options := []grpc.DialOption{grpc.WithPerRPCCredentials(token(login.Token))}
	return s.ClientWith(s.t, options, s.ClientURL(s.serving[site]))
}

func TestAStallEndsTheWatchesThatRequireALeader(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		var watches []clientv3.WatchChan
		for site := range s.serving {
			watch := s.client(site).Watch(clientv3.WithRequireLeader(t.Context()), "k", clientv3.WithCreatedNotify())
			require.True(t, (<-watch).Created)
			watches = append(watches, watch)
		}
		s.stall(s.client(0))
		deadline := time.After(5 * time.Second) // guarantee 8
		for site, watch := range watches {
			select {
			case response := <-watch:
				require.ErrorIs(t, response.Err(), rpctypes.ErrNoLeader)
			case <-deadline:
				require.Fail(t, "the watch is still open", s.serving[site])
			}
		}
	})
}

// Each sync of a follower takes longer than a stall needs to begin, and another client always has a write in flight.
func TestSlowFollowersMakeNoAnswerStale(t *testing.T) {
	eachShape(t, func(t *testing.T, start startFunc) {
		s := startSites(t, start, 50*time.Millisecond)
		for _, name := range []string{s.follower, s.other} {
			disk := world.Current().Machine(name)
			disk.SetSyncTime(1500 * time.Millisecond)
			defer disk.SetSyncTime(world.SyncDefault)
		}
		var writing sync.WaitGroup
		defer writing.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		writer, near, far := s.client(0), s.client(0), s.client(1)
		writing.Go(func() {
			for ctx.Err() == nil {
				_, _ = writer.Put(ctx, "other", "") // it may time out
			}
		})
		for round := range 8 {
			from, to := near, far
			if round%2 == 0 {
				from, to = far, near
			}
			lease, err := from.Grant(bounded(t), 600)
			require.NoError(t, err)
			list, err := to.Leases(bounded(t))
			require.NoError(t, err)
			require.Contains(t, list.Leases, clientv3.LeaseStatus{ID: lease.ID})

			put, err := from.Put(bounded(t), "k", "")
			require.NoError(t, err)
			created := <-from.Watch(bounded(t), "k", clientv3.WithCreatedNotify())
			require.GreaterOrEqual(t, created.Header.Revision, put.Header.Revision)
		}
	})
}
