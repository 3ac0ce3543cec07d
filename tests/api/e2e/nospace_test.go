package e2e

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	smallQuota  = "--quota-backend-bytes=2000000"
	raisedQuota = "--quota-backend-bytes=200000000"
	// alarmWatch is how long a test watches an alarm that must stay. It is several times what clearing takes.
	alarmWatch = 30 * time.Second
)

// fullCluster is a cluster that has raised a NOSPACE alarm.
type fullCluster struct {
	*framework.Cluster
	t      *testing.T
	client *clientv3.Client
}

func inEachShape(t *testing.T, test func(*testing.T, *framework.Cluster), flags ...string) {
	t.Helper()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.Standalone, "cluster": framework.StandaloneCluster, "split": framework.Split,
	} {
		sim.Run(t, name, func(t *testing.T) { test(t, start(t, onMembers(append(flags, smallQuota)...))) })
	}
}

// fill overwrites one key until the quota refuses that.
func fill(t *testing.T, c *framework.Cluster, client *clientv3.Client) fullCluster {
	t.Helper()
	f := fullCluster{Cluster: c, t: t, client: client}
	err := f.write(bounded(t))
	for err == nil {
		err = f.write(bounded(t))
	}
	require.ErrorIs(t, err, rpctypes.ErrNoSpace)
	return f
}

func (f fullCluster) write(ctx context.Context) error {
	_, err := f.client.Put(ctx, "key", strings.Repeat("v", 50_000))
	return err
}

func (f fullCluster) alarms() (alarms []*pb.AlarmMember) {
	f.t.Helper()
	harness.Await(f.t, func(ctx context.Context) error {
		list, err := f.client.AlarmList(ctx)
		if err == nil {
			alarms = list.Alarms
		}
		return err
	})
	return alarms
}

func (f fullCluster) compact() {
	f.t.Helper()
	latest, err := f.client.Get(bounded(f.t), "none")
	require.NoError(f.t, err)
	_, err = f.client.Compact(bounded(f.t), latest.Header.GetRevision())
	require.NoError(f.t, err)
}

func (f fullCluster) restart(name string, flags ...string) {
	f.t.Helper()
	f.Kill(f.t, name, syscall.SIGTERM)
	f.Wait(f.t, name)
	f.Restart(f.t, name, flags...)
}

// requireAlarmStays watches the alarms for alarmWatch, and calls meanwhile, if it is not nil, once a second.
func (f fullCluster) requireAlarmStays(why string, meanwhile func()) {
	f.t.Helper()
	for began := time.Now(); time.Since(began) < alarmWatch; time.Sleep(time.Second) { // simulated
		require.NotEmpty(f.t, f.alarms(), why)
		if meanwhile != nil {
			meanwhile()
		}
	}
}

// requireRecovery requires that the alarms clear within seconds, and that the very next writes succeed.
func (f fullCluster) requireRecovery() {
	f.t.Helper()
	for began := time.Now(); len(f.alarms()) > 0; time.Sleep(100 * time.Millisecond) { // simulated
		require.Less(f.t, time.Since(began), 15*time.Second, "the alarm stays")
	}
	for range 10 {
		require.NoError(f.t, f.write(bounded(f.t)))
		time.Sleep(time.Second) // followers check their quotas meanwhile
	}
	require.Empty(f.t, f.alarms())
}

func TestNoSpaceClearsAfterACompaction(t *testing.T) {
	inEachShape(t, func(t *testing.T, c *framework.Cluster) {
		f := fill(t, c, c.Client(t))
		f.requireAlarmStays("the quota is full", nil)
		f.compact()
		f.requireRecovery()
		require.Regexp(t, `alarm raised.*NOSPACE.*--quota-backend-bytes.*compact`, c.Output(t))
	})
}

// The member with the alarm gets its quota first. The others would refuse the next write.
func TestNoSpaceClearsOnceEveryVoterHasAHigherQuota(t *testing.T) {
	inEachShape(t, func(t *testing.T, c *framework.Cluster) {
		leader, followers := harness.Leader(t, c)
		f := fill(t, c, c.Client(t))
		f.restart(leader, raisedQuota)
		for _, name := range followers {
			f.requireAlarmStays(name+" has the old quota", nil)
			f.restart(name, raisedQuota)
		}
		f.requireRecovery()
	})
}

// A client's alarm stays even if the cluster had raised the same one before, and even with --auto-defrag.
func TestNoSpaceOfAClientStays(t *testing.T) {
	inEachShape(t, func(t *testing.T, c *framework.Cluster) {
		f := fill(t, c, c.Client(t))
		alarm := f.alarms()[0]
		raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm}
		_, err := pb.NewMaintenanceClient(c.Conn(t, c.Endpoints()[0])).Alarm(bounded(t), raise)
		require.NoError(t, err)
		f.compact()
		f.requireAlarmStays("a client has raised it", nil)
		for _, name := range harness.Members(c) {
			f.restart(name, raisedQuota)
		}
		f.requireAlarmStays("every member has restarted", nil)

		_, err = f.client.AlarmDisarm(bounded(t), &clientv3.AlarmMember{})
		require.NoError(t, err)
		f.requireRecovery()
	}, "--auto-defrag")
}

func TestNoSpaceDoesNotFlapForAWriteThatNeverFits(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, onMembers("--quota-backend-bytes=1000000"))
		f := fullCluster{Cluster: c, t: t, client: c.Client(t)}
		retry := func() {
			_, err := f.client.Put(bounded(t), "key", strings.Repeat("v", 1_200_000))
			require.ErrorIs(t, err, rpctypes.ErrNoSpace)
		}
		retry()
		f.requireAlarmStays("the client is retrying", retry)
		require.NotContains(t, c.Output(t), "alarm cleared")
		f.requireRecovery()
	})
}

func TestNoSpaceOfARemovedMemberClears(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, onMembers(smallQuota))
		leader, followers := harness.Leader(t, c)
		id := harness.MoveLeader(t, c, leader)
		f := fill(t, c, c.ClientAt(t, c.ClientURL(followers[0])))
		killAll(t, c, leader)
		harness.Leader(t, c)
		f.compact()
		f.requireAlarmStays("the member that is down may still be full", nil)
		_, err := f.client.MemberRemove(bounded(t), id)
		require.NoError(t, err)
		f.requireRecovery()
	})
}

// The member that leads in the end has learnt of the alarms from a snapshot.
func TestNoSpaceKeepsItsOriginInASnapshot(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, onMembers(smallQuota, "--snapshot-count=10", "--snapshot-catchup-entries=5"))
		leader, followers := harness.Leader(t, c)
		late := followers[0]
		lateID := harness.MoveLeader(t, c, late)
		harness.MoveLeader(t, c, leader)
		killAll(t, c, late)
		f := fill(t, c, c.ClientAt(t, c.ClientURL(leader)))
		raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: lateID, Alarm: pb.AlarmType_NOSPACE}
		_, err := pb.NewMaintenanceClient(c.Conn(t, c.ClientURL(leader))).Alarm(bounded(t), raise)
		require.NoError(t, err)
		for range 30 { // entries, so that the log no longer has the alarms
			_, err := f.client.Delete(bounded(t), "none")
			require.NoError(t, err)
			time.Sleep(time.Second) // simulated
		}
		c.Start(t, late)
		harness.MoveLeader(t, c, late)
		require.Contains(t, c.Output(t), "snapshot installed")

		f.compact()
		f.requireAlarmStays("a client has raised one", nil)
		alarms := f.alarms()
		require.Len(t, alarms, 1)
		require.Equal(t, lateID, alarms[0].MemberID)
	})
}

// The released members apply the same alarms, have the same hash, and take the request to clear one.
func TestNoSpaceBesideTheRelease(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	options := onMembers(raisedQuota)
	options.Build = framework.Released
	c := framework.StandaloneCluster(t, options)
	change := func(build func(testing.TB, string) string, flags ...string) {
		c.Kill(t, "s3", syscall.SIGTERM)
		c.Wait(t, "s3")
		c.UseBuild(t, "s3", build)
		c.Restart(t, "s3", flags...)
	}
	requireEqualHashes := func() {
		harness.Await(t, func(ctx context.Context) error {
			hashes := map[uint32]bool{}
			for _, endpoint := range c.Endpoints() {
				response, err := pb.NewMaintenanceClient(c.Conn(t, endpoint)).Hash(ctx, &pb.HashRequest{})
				if err != nil {
					return err
				}
				hashes[response.GetHash()] = true
			}
			if len(hashes) > 1 {
				return fmt.Errorf("the hashes differ: %v", hashes)
			}
			return nil
		})
	}

	change(framework.Program, smallQuota)
	harness.MoveLeader(t, c, "s1")
	f := fill(t, c, c.ClientAt(t, c.ClientURL("s1")))
	requireEqualHashes()
	change(framework.Program, raisedQuota)
	harness.Await(t, f.write)

	change(framework.Program, smallQuota)
	fill(t, c, f.client)
	change(framework.Released, raisedQuota)
	requireEqualHashes()
	require.Len(t, f.alarms(), 1)
}

// The members ask each other for their sizes, and the leader to clear an alarm, without a user's credentials.
func TestNoSpaceClearsWithAuth(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, onMembers(smallQuota, framework.SecretFlag(t), "--bcrypt-cost=4"))
		leader, followers := harness.Leader(t, c)
		client := c.Client(t)
		_, err := client.UserAdd(bounded(t), "root", "secret")
		require.NoError(t, err)
		_, err = client.UserGrantRole(bounded(t), "root", "root")
		require.NoError(t, err)
		_, err = client.AuthEnable(bounded(t))
		require.NoError(t, err)
		login, err := client.Authenticate(bounded(t), "root", "secret")
		require.NoError(t, err)
		asRoot := []grpc.DialOption{grpc.WithChainUnaryInterceptor(withToken(login.Token))}

		f := fill(t, c, c.ClientWith(t, asRoot, c.Endpoints()...))
		f.restart(leader, raisedQuota)
		f.requireAlarmStays(fmt.Sprint(followers, " have the old quota"), nil)
		f.compact()
		f.requireRecovery()
	})
}

func withToken(token string) grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
		return invoke(ctx, method, request, reply, conn, options...)
	}
}
