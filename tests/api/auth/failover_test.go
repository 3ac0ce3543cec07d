package auth

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

// clientv3 logs in whenever it opens or resumes a watch stream. If the login fails with one of etcd's errors, even
// a transient one, it ends the watches for good.
func TestWatchSurvivesALoginAtALostLeader(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		w := startWatchingLate(t, run)
		w.Signal(w.leader, syscall.SIGSTOP)
		defer w.Signal(w.leader, syscall.SIGCONT)
		w.requireFirstEvent(t)
	})
}

func TestWatchSurvivesALoginAtALostQuorum(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		w := startWatchingLate(t, run)
		w.Signal(w.leader, syscall.SIGSTOP)
		w.Signal(w.third, syscall.SIGSTOP)
		const outage = 20 * time.Second // longer than all attempts of one login
		defer time.AfterFunc(outage, func() {
			w.Signal(w.leader, syscall.SIGCONT)
			w.Signal(w.third, syscall.SIGCONT)
		}).Stop()
		w.requireFirstEvent(t)
	})
}

func TestLoginForAWatchThatRequiresALeaderReportsItsLoss(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		w := startWatchingLate(t, run)
		for _, name := range []string{w.leader, w.third} {
			w.Signal(name, syscall.SIGSTOP)
			defer w.Signal(name, syscall.SIGCONT)
		}
		response := <-w.client.Watch(clientv3.WithRequireLeader(bounded(t)), "key")
		require.ErrorIs(t, response.Err(), rpctypes.ErrNoLeader)
	})
}

// Other clients would not repeat the login.
func TestPlainClientGetsEtcdsErrorsForALoginAtALostQuorum(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		w := startWatchingLate(t, run)
		for _, name := range []string{w.leader, w.third} {
			w.Signal(name, syscall.SIGSTOP)
			defer w.Signal(name, syscall.SIGCONT)
		}
		request := &pb.AuthenticateRequest{Name: "root", Password: passwordOf("root")}
		try(w.first.Authenticate(bounded(t), request)).fails(t, rpctypes.ErrGRPCTimeoutDueToLeaderFail)
		try(w.first.Authenticate(bounded(t), request)).fails(t, rpctypes.ErrGRPCTimeout)
	})
}

// lateWatch is a cluster with auth, and a client that has written a key but not yet watched it.
type lateWatch struct {
	*system
	client   *clientv3.Client
	revision int64
	// leader and third are members that the client is not connected to.
	leader, third string
}

func startWatchingLate(t *testing.T, run starter) *lateWatch {
	t.Helper()
	w := &lateWatch{system: start(t, run, framework.Options{})}
	w.leader, w.third = w.members()[1], w.members()[2]
	harness.MoveLeader(t, w.Cluster, w.leader)
	w.enable(t)
	w.client = try(clientv3.New(clientv3.Config{
		Endpoints: w.Endpoints()[:1], Username: "root", Password: passwordOf("root"),
		MaxUnaryRetries: 2, DialOptions: []grpc.DialOption{dial.Option(), strict.Watches()}, Logger: zap.NewNop(),
	})).ok(t)
	t.Cleanup(func() { _ = w.client.Close() })
	w.revision = try(w.client.Put(bounded(t), "key", "value")).ok(t).Header.Revision
	return w
}

func (w *lateWatch) requireFirstEvent(t *testing.T) {
	t.Helper()
	response := <-w.client.Watch(bounded(t), "key", clientv3.WithRev(w.revision))
	require.NoError(t, response.Err())
	require.Len(t, response.Events, 1)
}
