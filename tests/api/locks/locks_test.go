// Package locks_test runs the Lock and Election services of Holdfast and of etcd through the same steps.
// Holdfast runs in simulated time, except behind a real `etcd grpc-proxy`.
package locks_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const (
	timeout = 30 * time.Second
	poll    = 10 * time.Millisecond
)

// system is one cluster with a client of each kind.
type system struct {
	*testing.T
	*framework.Cluster
	ctx       context.Context
	oracle    bool
	client    *clientv3.Client
	locks     v3lockpb.LockClient
	elections v3electionpb.ElectionClient
}

var starts = map[string]func(testing.TB, framework.Options) *framework.Cluster{
	"etcd": framework.Etcd, "standalone": framework.Standalone, "split": framework.Split,
}

func options() framework.Options {
	short := []string{"--auth-token-ttl=1", "--bcrypt-cost=4"}
	return framework.Options{Extra: map[string][]string{"s1": short, "n1": short, "n2": short, "n3": short}}
}

func TestLockAndElection(t *testing.T) {
	for name, start := range starts {
		sim.RunIf(t, name != "etcd", name, func(t *testing.T) {
			c := start(t, options())
			runSteps(t, c, c.Endpoints()...)
		})
	}
}

func TestThroughGRPCProxy(t *testing.T) {
	for name, start := range starts {
		t.Run(name, func(t *testing.T) {
			c := start(t, options())
			runSteps(t, c, harness.GRPCProxy(t, c))
		})
	}
}

func runSteps(t *testing.T, c *framework.Cluster, endpoints ...string) {
	t.Helper()
	conn := c.Conn(t, endpoints[0])
	for _, step := range []struct {
		name string
		run  func(system)
	}{
		{"one queue with clientv3", oneQueue},
		{"errors", errorTexts},
		{"election", election},
		{"lease ends while waiting", leaseEnds},
		{"cancelled waiter", cancelledWaiter},
		{"auth", withAuth},
	} {
		sim.Step(t, step.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			step.run(system{
				T: t, Cluster: c, ctx: ctx, oracle: c.Name == "etcd", client: c.ClientAt(t, endpoints...),
				locks: v3lockpb.NewLockClient(conn), elections: v3electionpb.NewElectionClient(conn),
			})
		})
	}
}

func (s system) grant() int64 {
	lease, err := s.client.Grant(s.ctx, 600)
	require.NoError(s, err)
	return int64(lease.ID)
}

// awaitQueue waits until the lock or election has n keys.
func (s system) awaitQueue(name string, n int64) {
	s.Helper()
	require.Eventually(s, func() bool {
		keys, err := s.client.Get(s.ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		return err == nil && keys.Count == n
	}, timeout, poll)
}

func (s system) lock(ctx context.Context, name string, lease int64) <-chan error {
	return background(func() (any, error) { return s.locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: lease}) })
}

func (s system) campaign(ctx context.Context, name string, lease int64) <-chan error {
	return background(func() (any, error) {
		return s.elections.Campaign(ctx, &v3electionpb.CampaignRequest{Name: []byte(name), Lease: lease})
	})
}

func background(call func() (any, error)) <-chan error {
	done := make(chan error, 1)
	go func() { _, err := call(); done <- err }()
	return done
}

func (s system) revoke(lease int64) {
	_, err := s.client.Revoke(s.ctx, clientv3.LeaseID(lease))
	require.NoError(s, err)
}

func (s system) requireUnknown(text string, err error) {
	s.Helper()
	require.EqualError(s, err, status.Error(codes.Unknown, text).Error())
}

func oneQueue(s system) {
	session, err := concurrency.NewSession(s.client)
	require.NoError(s, err)
	defer session.Close()
	mutex, lease := concurrency.NewMutex(session, "q"), s.grant()
	require.NoError(s, mutex.Lock(s.ctx))
	waiter := s.lock(s.ctx, "q", lease)
	s.awaitQueue("q", 2)
	require.Empty(s, waiter)
	require.NoError(s, mutex.Unlock(s.ctx))
	require.NoError(s, <-waiter)
	require.ErrorIs(s, mutex.TryLock(s.ctx), concurrency.ErrLocked)

	again, err := s.locks.Lock(s.ctx, &v3lockpb.LockRequest{Name: []byte("q"), Lease: lease})
	require.NoError(s, err, "the same lease enters again")
	require.Equal(s, fmt.Sprintf("q/%x", lease), string(again.GetKey()))
	unlocked, err := s.locks.Unlock(s.ctx, &v3lockpb.UnlockRequest{Key: again.GetKey()})
	require.NoError(s, err)
	require.Equal(s, again.GetHeader().GetRevision()+1, unlocked.GetHeader().GetRevision())
	require.NoError(s, mutex.TryLock(s.ctx))

	require.NoError(s, <-s.lock(s.ctx, "unleased", 0))
	keys, err := s.client.Get(s.ctx, "unleased/", clientv3.WithPrefix())
	require.NoError(s, err)
	ttl, err := s.client.TimeToLive(s.ctx, clientv3.LeaseID(keys.Kvs[0].Lease))
	require.NoError(s, err)
	require.EqualValues(s, 60, ttl.GrantedTTL)
}

func errorTexts(s system) {
	s.requireUnknown("etcdserver: requested lease not found", <-s.lock(s.ctx, "e", 12345))
	s.requireUnknown("etcdserver: requested lease not found", <-s.campaign(s.ctx, "e", 12345))
	_, err := s.locks.Unlock(s.ctx, &v3lockpb.UnlockRequest{})
	s.requireUnknown("etcdserver: key is not provided", err)
	_, err = s.elections.Leader(s.ctx, &v3electionpb.LeaderRequest{Name: []byte("e")})
	s.requireUnknown("election: no leader", err)
	_, err = s.elections.Proclaim(s.ctx, &v3electionpb.ProclaimRequest{})
	s.requireUnknown(`"leader" field must be provided`, err)
	_, err = s.elections.Resign(s.ctx, &v3electionpb.ResignRequest{})
	s.requireUnknown(`"leader" field must be provided`, err)
}

func election(s system) {
	name := []byte("president")
	won, err := s.elections.Campaign(s.ctx, &v3electionpb.CampaignRequest{Name: name, Lease: s.grant(), Value: []byte("first")})
	require.NoError(s, err)
	observed, err := s.elections.Observe(s.ctx, &v3electionpb.LeaderRequest{Name: name})
	require.NoError(s, err)
	observe := func(value string) {
		leader, err := observed.Recv()
		require.NoError(s, err)
		require.Equal(s, value, string(leader.GetKv().GetValue()))
	}
	observe("first")
	rival := s.campaign(s.ctx, string(name), s.grant())
	s.awaitQueue(string(name), 2)
	_, err = s.elections.Proclaim(s.ctx, &v3electionpb.ProclaimRequest{Leader: won.GetLeader(), Value: []byte("second")})
	require.NoError(s, err)
	observe("second")
	leader, err := s.elections.Leader(s.ctx, &v3electionpb.LeaderRequest{Name: name})
	require.NoError(s, err)
	require.Equal(s, won.GetLeader().GetKey(), leader.GetKv().GetKey())
	require.Empty(s, rival)
	for range 2 {
		_, err = s.elections.Resign(s.ctx, &v3electionpb.ResignRequest{Leader: won.GetLeader()})
		require.NoError(s, err)
	}
	require.NoError(s, <-rival)
	observe("")
	_, err = s.elections.Proclaim(s.ctx, &v3electionpb.ProclaimRequest{Leader: won.GetLeader()})
	s.requireUnknown("election: not leader", err)
}

func leaseEnds(s system) {
	for name, enter := range map[string]func(context.Context, string, int64) <-chan error{"lock": s.lock, "campaign": s.campaign} {
		holder, lease := s.grant(), s.grant()
		require.NoError(s, <-enter(s.ctx, name, holder))
		waiter := enter(s.ctx, name, lease)
		s.awaitQueue(name, 2)
		s.revoke(lease)
		s.revoke(holder)
		if s.oracle && name == "campaign" {
			require.NoError(s, <-waiter, "etcd elects a candidate whose lease has ended")
		} else {
			s.requireUnknown("mutex: session is expired", <-waiter)
		}
	}
}

func cancelledWaiter(s system) {
	for name, enter := range map[string]func(context.Context, string, int64) <-chan error{"c/lock": s.lock, "c/campaign": s.campaign} {
		require.NoError(s, <-enter(s.ctx, name, s.grant()))
		ctx, cancel := context.WithCancel(s.ctx)
		waiter := enter(ctx, name, s.grant())
		s.awaitQueue(name, 2)
		cancel()
		require.Equal(s, codes.Canceled, status.Code(<-waiter))
		s.awaitQueue(name, 1)
	}
}

func withAuth(s system) {
	succeed := func(_ any, err error) { s.Helper(); require.NoError(s, err) }
	holder, first, second := s.grant(), s.grant(), s.grant()
	require.NoError(s, <-s.lock(s.ctx, "mine", holder))
	for _, name := range []string{"root", "alice"} {
		succeed(s.client.UserAdd(s.ctx, name, "secret"))
		succeed(s.client.RoleAdd(s.ctx, name))
		succeed(s.client.UserGrantRole(s.ctx, name, name))
	}
	succeed(s.client.RoleGrantPermission(s.ctx, "alice", "mine/", "mine0", clientv3.PermissionType(clientv3.PermReadWrite)))
	succeed(s.client.AuthEnable(s.ctx))
	root := harness.Login(s.T, "root", "secret", s.Endpoints()...)
	s.client = root
	asAlice := func() context.Context {
		login, err := root.Authenticate(s.ctx, "alice", "secret")
		require.NoError(s, err)
		return metadata.AppendToOutgoingContext(s.ctx, rpctypes.TokenFieldNameGRPC, login.Token)
	}
	s.requireUnknown("etcdserver: user name is empty", <-s.lock(s.ctx, "mine", first))
	s.requireUnknown("etcdserver: permission denied", <-s.lock(asAlice(), "theirs", first))
	if s.oracle { // etcd leaves a cancelled waiter's key, and fails a waiter whose token has expired
		return
	}

	ctx, cancel := context.WithCancel(asAlice())
	leaves := s.lock(ctx, "mine", first)
	s.awaitQueue("mine", 2)
	ctx = asAlice()
	stays := s.lock(ctx, "mine", second)
	s.awaitQueue("mine", 3)
	time.Sleep(1500 * time.Millisecond) // polling with the token would keep it alive
	s.requireUnknown("etcdserver: invalid auth token", <-s.lock(ctx, "mine", second))
	cancel()
	require.Error(s, <-leaves)
	s.awaitQueue("mine", 2)
	s.revoke(holder)
	require.NoError(s, <-stays)
}
