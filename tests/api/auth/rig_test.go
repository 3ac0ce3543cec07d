package auth

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

const (
	timeout = 30 * time.Second
	poll    = 20 * time.Millisecond
)

var bounded = testctx.Factory(timeout)

// result holds the return values of a call, so that it can be checked in one expression.
type result[T any] struct {
	value T
	err   error
}

func try[T any](value T, err error) result[T] { return result[T]{value, err} }

// ok returns the value of a call that must succeed.
func (r result[T]) ok(t *testing.T) T {
	t.Helper()
	require.NoError(t, r.err)
	return r.value
}

func (r result[T]) fails(t *testing.T, want error) {
	t.Helper()
	require.ErrorIs(t, r.err, want)
}

// withMetadata is a connection that adds metadata to every call.
type withMetadata struct {
	conn  grpc.ClientConnInterface
	pairs []string
}

func (c withMetadata) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return c.conn.Invoke(metadata.AppendToOutgoingContext(ctx, c.pairs...), method, request, response, options...)
}

func (c withMetadata) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.conn.NewStream(metadata.AppendToOutgoingContext(ctx, c.pairs...), desc, method, options...)
}

// client calls one endpoint with fixed metadata. Unlike clientv3, it never retries or logs in again.
type client struct {
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.ClusterClient
	pb.MaintenanceClient
	pb.AuthClient
	conn grpc.ClientConnInterface
}

func newClient(conn grpc.ClientConnInterface, pairs ...string) client {
	conn = withMetadata{conn, pairs}
	return client{
		pb.NewKVClient(conn), pb.NewWatchClient(conn), pb.NewLeaseClient(conn),
		pb.NewClusterClient(conn), pb.NewMaintenanceClient(conn), pb.NewAuthClient(conn), conn,
	}
}

func (c client) withToken(token string) client { return newClient(c.conn, "token", token) }

func (c client) put(t *testing.T, key string) result[*pb.PutResponse] {
	t.Helper()
	return try(c.Put(bounded(t), &pb.PutRequest{Key: []byte(key)}))
}

func (c client) get(t *testing.T, key string) result[*pb.RangeResponse] {
	t.Helper()
	return try(c.Range(bounded(t), &pb.RangeRequest{Key: []byte(key)}))
}

// leaseWith returns a new lease with one key.
func (c client) leaseWith(t *testing.T, key string, ttlSeconds int64) int64 {
	t.Helper()
	id := try(c.LeaseGrant(bounded(t), &pb.LeaseGrantRequest{TTL: ttlSeconds})).ok(t).GetID()
	try(c.Put(bounded(t), &pb.PutRequest{Key: []byte(key), Lease: id})).ok(t)
	return id
}

// passwordPrefix starts every password, so that a search finds any of them.
const passwordPrefix = "correct-horse-"

func passwordOf(user string) string { return passwordPrefix + user }

// system is a cluster with a user root.
type system struct {
	*framework.Cluster
	// first and last are anonymous clients of the first and the last endpoint.
	first, last client
	enabled     bool
	// tokens lists the tokens that login has returned.
	tokens []string
}

type starter func(testing.TB, framework.Options) *framework.Cluster

// start starts a cluster and adds the user root. nodeFlags go to every process that holds data.
func start(t *testing.T, run starter, options framework.Options, nodeFlags ...string) *system {
	t.Helper()
	extra := map[string][]string{}
	maps.Copy(extra, options.Extra)
	options.Extra = extra
	for _, name := range []string{"s1", "s2", "s3", "n1", "n2", "n3"} {
		options.Extra[name] = slices.Concat(options.Extra[name], nodeFlags, []string{"--bcrypt-cost=4"})
	}
	s := &system{Cluster: run(t, options)}
	s.connect(t)
	s.addUser(t, "root")
	try(s.first.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})).ok(t)
	return s
}

// eachCluster runs a test on both deployments that have several members.
func eachCluster(t *testing.T, test func(*testing.T, starter)) {
	t.Helper()
	t.Run("standalone-cluster", func(t *testing.T) { test(t, framework.StandaloneCluster) })
	t.Run("split", func(t *testing.T) { test(t, framework.Split) })
}

// eachSimulatedCluster is like eachCluster, in simulated time.
func eachSimulatedCluster(t *testing.T, test func(*testing.T, starter)) {
	t.Helper()
	sim.Run(t, "standalone-cluster", func(t *testing.T) { test(t, framework.StandaloneCluster) })
	sim.Run(t, "split", func(t *testing.T) { test(t, framework.Split) })
}

// connect opens new connections, which last until t ends.
func (s *system) connect(t *testing.T) {
	t.Helper()
	endpoints := s.Endpoints()
	s.first, s.last = s.at(t, endpoints[0]), s.at(t, endpoints[len(endpoints)-1])
}

// at returns an anonymous client of an endpoint.
func (s *system) at(t *testing.T, endpoint string) client {
	t.Helper()
	return newClient(s.Conn(t, endpoint))
}

func (s *system) split() bool { return s.Name == "split" }

// members returns the names of the Raft members.
func (s *system) members() []string {
	if s.split() {
		return []string{"n1", "n2", "n3"}
	}
	return s.Processes()
}

// allURLs returns the client URLs and the admin URLs.
func (s *system) allURLs() []string {
	urls := s.Endpoints()
	if s.split() {
		for _, name := range s.members() {
			urls = append(urls, s.AdminURL(name))
		}
	}
	return urls
}

func (s *system) status(t *testing.T, member, token string) *pb.StatusResponse {
	t.Helper()
	return try(s.at(t, harness.MemberURL(s.Cluster, member)).withToken(token).Status(bounded(t), &pb.StatusRequest{})).ok(t)
}

// roles returns the names of the leader and of one follower.
func (s *system) roles(t *testing.T) (leader, follower string) {
	t.Helper()
	token := s.login(t, "root")
	for _, name := range s.members() {
		if status := s.status(t, name, token); status.GetLeader() == status.GetHeader().GetMemberId() {
			leader = name
		} else {
			follower = name
		}
	}
	require.NotEmpty(t, leader)
	return leader, follower
}

func (s *system) enable(t *testing.T) {
	t.Helper()
	try(s.first.AuthEnable(bounded(t), &pb.AuthEnableRequest{})).ok(t)
	s.enabled = true
}

// login returns a new token from the first endpoint.
func (s *system) login(t *testing.T, user string) string {
	t.Helper()
	token := try(s.first.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: user, Password: passwordOf(user)})).ok(t).GetToken()
	s.tokens = append(s.tokens, token)
	return token
}

// as returns a client of the last endpoint with a new token.
func (s *system) as(t *testing.T, user string) client {
	t.Helper()
	return s.last.withToken(s.login(t, user))
}

// root returns a client of the first endpoint that may do everything.
func (s *system) root(t *testing.T) client {
	t.Helper()
	if !s.enabled {
		return s.first
	}
	return s.first.withToken(s.login(t, "root"))
}

// addUser adds a user. If there are permissions, the user gets them through a role of the same name.
func (s *system) addUser(t *testing.T, name string, permissions ...*authpb.Permission) {
	t.Helper()
	root, ctx := s.root(t), bounded(t)
	try(root.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: passwordOf(name)})).ok(t)
	if len(permissions) == 0 {
		return
	}
	try(root.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name})).ok(t)
	for _, permission := range permissions {
		try(root.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: permission})).ok(t)
	}
	try(root.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name})).ok(t)
}

// resetPassword sets a user's password again, which counts as a change.
func (s *system) resetPassword(t *testing.T, user string) {
	t.Helper()
	try(s.root(t).UserChangePassword(bounded(t), &pb.AuthUserChangePasswordRequest{Name: user, Password: passwordOf(user)})).ok(t)
}

// logLines returns the lines of the processes' output that contain all the texts.
func (s *system) logLines(t *testing.T, texts ...string) (lines []string) {
	t.Helper()
	for line := range strings.Lines(s.Output(t)) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (s *system) awaitLog(t *testing.T, texts ...string) {
	t.Helper()
	await(t, "a log line with "+strings.Join(texts, " and "), func() bool { return len(s.logLines(t, texts...)) > 0 })
}

// await polls a condition on the test's goroutine, so the condition may fail the test.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	for deadline := time.Now().Add(timeout); !condition(); <-ticker.C {
		require.True(t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

// endOf returns the end of the range of keys with a prefix that ends in a slash.
func endOf(prefix string) []byte { return []byte(strings.TrimSuffix(prefix, "/") + "0") }

func onPrefix(kind authpb.Permission_Type, prefix string) *authpb.Permission {
	return &authpb.Permission{PermType: kind, Key: []byte(prefix), RangeEnd: endOf(prefix)}
}

func read(prefix string) *authpb.Permission  { return onPrefix(authpb.Permission_READ, prefix) }
func write(prefix string) *authpb.Permission { return onPrefix(authpb.Permission_WRITE, prefix) }

func readWrite(prefix string) *authpb.Permission {
	return onPrefix(authpb.Permission_READWRITE, prefix)
}

func putOp(request *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func rangeOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}

func deleteOp(request *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}}
}

func txnOp(request *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request}}
}

func onSuccess(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }
func onFailure(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Failure: ops} }

func createWatch(key string, end []byte) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: end},
	}}
}
