package upgrade

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/framework"
)

const poll = 20 * time.Millisecond

func restartWith(t *testing.T, c *framework.Cluster, name string, build func(testing.TB, string) string) {
	t.Helper()
	c.Kill(t, name, syscall.SIGTERM)
	c.Wait(t, name)
	c.UseBuild(t, name, build)
	c.Start(t, name)
}

func addRoot(t *testing.T, auth pb.AuthClient) {
	t.Helper()
	_, err := auth.UserAdd(bounded(t), &pb.AuthUserAddRequest{Name: "root", Password: "secret"})
	require.NoError(t, err)
	_, err = auth.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	require.NoError(t, err)
}

// asRoot returns a context with a token for root.
func asRoot(t *testing.T, auth pb.AuthClient) context.Context {
	t.Helper()
	login, err := auth.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	require.NoError(t, err)
	return metadata.AppendToOutgoingContext(bounded(t), rpctypes.TokenFieldNameGRPC, login.GetToken())
}

// answersAsReleased checks the three Auth calls that the released build serves.
func answersAsReleased(t *testing.T, auth pb.AuthClient) {
	t.Helper()
	state, err := auth.AuthStatus(bounded(t), &pb.AuthStatusRequest{})
	require.NoError(t, err)
	require.False(t, state.GetEnabled())
	require.EqualValues(t, 1, state.GetAuthRevision())
	require.Positive(t, state.GetHeader().GetRevision())
	disabled, err := auth.AuthDisable(bounded(t), &pb.AuthDisableRequest{})
	require.NoError(t, err)
	require.Equal(t, state.GetHeader().GetRevision(), disabled.GetHeader().GetRevision())
	_, err = auth.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	require.ErrorIs(t, err, rpctypes.ErrGRPCAuthNotEnabled)
}

func moveLeader(t *testing.T, c *framework.Cluster, to string) {
	t.Helper()
	client := c.Client(t)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		target, err := client.Status(t.Context(), c.ClientURL(to))
		require.NoError(collect, err)
		for _, endpoint := range c.Endpoints() { // only the leader accepts it
			_, _ = pb.NewMaintenanceClient(c.Conn(t, endpoint)).MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: target.Header.MemberId})
		}
		require.Equal(collect, target.Header.MemberId, target.Leader)
	}, time.Minute, poll)
}

func TestAuthNeedsEveryMemberUpgraded(t *testing.T) {
	t.Parallel()
	c := framework.StandaloneCluster(t, framework.Options{Released: true})
	_, err := c.Client(t).Put(bounded(t), "key", "from the release")
	require.NoError(t, err)
	restartWith(t, c, "s1", framework.Program)
	restartWith(t, c, "s2", framework.Program)
	conn := c.Conn(t, c.ClientURL("s1"))
	auth := pb.NewAuthClient(conn)
	for leader, refusal := range map[string]codes.Code{"s3": codes.Unimplemented, "s2": codes.FailedPrecondition} {
		moveLeader(t, c, leader)
		_, err := auth.RoleAdd(bounded(t), &pb.AuthRoleAddRequest{Name: "role"})
		require.Equal(t, refusal, status.Code(err), "%s leads: %v", leader, err)
		for _, endpoint := range c.Endpoints() {
			answersAsReleased(t, pb.NewAuthClient(c.Conn(t, endpoint)))
		}
	}

	restartWith(t, c, "s3", framework.Program)
	addRoot(t, auth)
	_, err = auth.AuthEnable(bounded(t), &pb.AuthEnableRequest{})
	require.NoError(t, err)
	kv, request := pb.NewKVClient(c.Conn(t, c.ClientURL("s3"))), &pb.RangeRequest{Key: []byte("key")}
	_, err = kv.Range(bounded(t), request)
	require.ErrorIs(t, err, rpctypes.ErrGRPCUserEmpty)
	got, err := kv.Range(asRoot(t, auth), request)
	require.NoError(t, err)
	require.Equal(t, "from the release", string(got.GetKvs()[0].GetValue()))

	// After a crash the change may be only in the log, and after a shutdown it is in the database.
	for name, signal := range map[string]syscall.Signal{"s3": syscall.SIGKILL, "s1": syscall.SIGTERM} {
		c.Kill(t, name, signal)
		c.Wait(t, name)
		c.UseBuild(t, name, framework.Released)
		code, stderr := c.Exits(t, name)
		require.NotZero(t, code)
		require.Regexp(t, "format|release|version", stderr[strings.LastIndex(strings.TrimSpace(stderr), "\n")+1:])
		require.NotContains(t, stderr, "ready to serve")
	}
	database := filepath.Join(c.Data, "s1", "member", "snap", "db")
	output, err := run(t, framework.Released(t, "holdfast"), "snapshot", "restore", database, "--skip-hash-check", "--data-dir", t.TempDir())
	require.Error(t, err, output)
}

func TestReleasedProxyCannotBypassAuth(t *testing.T) {
	t.Parallel()
	c := framework.Split(t, framework.Options{})
	restartWith(t, c, "proxy2", framework.Released)
	conn := c.Conn(t, c.ClientURL("proxy1"))
	auth := pb.NewAuthClient(conn)
	addRoot(t, auth)
	_, err := auth.AuthEnable(bounded(t), &pb.AuthEnableRequest{})
	require.Equal(t, codes.FailedPrecondition, status.Code(err))
	require.ErrorContains(t, err, "proxy2")

	c.Kill(t, "proxy2", syscall.SIGTERM)
	c.Wait(t, "proxy2")
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		_, err := auth.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
		require.NoError(collect, err)
	}, time.Minute, poll)
	root := asRoot(t, auth)
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(root, &pb.LeaseGrantRequest{TTL: 600})
	require.NoError(t, err)
	_, err = pb.NewKVClient(conn).Put(root, &pb.PutRequest{Key: []byte("key"), Lease: lease.GetID()})
	require.NoError(t, err)

	c.Launch(t, "proxy2")
	require.Eventually(t, func() bool { return strings.Contains(c.Output(t), "upgrade the proxy") }, time.Minute, poll, "no node logs the refusal")
	servesNothing(t, c.Conn(t, c.ClientURL("proxy2")), lease.GetID())
}

// servesNothing checks that calls fail or remain unanswered.
func servesNothing(t *testing.T, conn *grpc.ClientConn, lease int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	key := []byte("key")
	unary := func(method string, request, response any) func() error {
		return func() error { return conn.Invoke(ctx, method, request, response, grpc.WaitForReady(true)) }
	}
	stream := func(method string, request, response any) func() error {
		return func() error {
			s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.WaitForReady(true))
			if err != nil {
				return err
			}
			return errors.Join(s.SendMsg(request), s.RecvMsg(response))
		}
	}
	watch := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, StartRevision: 1}}
	calls := map[string]func() error{
		"Range":           unary(pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: key, Serializable: true}, &pb.RangeResponse{}),
		"Put":             unary(pb.KV_Put_FullMethodName, &pb.PutRequest{Key: key}, &pb.PutResponse{}),
		"MemberList":      unary(pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, &pb.MemberListResponse{}),
		"LeaseTimeToLive": unary(pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: lease}, &pb.LeaseTimeToLiveResponse{}),
		"LeaseKeepAlive":  stream(pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: lease}, &pb.LeaseKeepAliveResponse{}),
		"Watch":           stream(pb.Watch_Watch_FullMethodName, &pb.WatchRequest{RequestUnion: watch}, &pb.WatchResponse{}),
	}
	var running sync.WaitGroup
	for name, call := range calls {
		running.Go(func() { assert.Error(t, call(), name) })
	}
	running.Wait()
}
