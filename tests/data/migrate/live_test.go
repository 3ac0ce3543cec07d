package migrate

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func describe(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%q value %08x created %d modified %d version %d lease %d",
		kv.GetKey(), crc32.ChecksumIEEE(kv.GetValue()), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease())
}

// watch starts a watch on all keys, with previous values.
func (s *side) watch(t *testing.T, from int64) pb.Watch_WatchClient {
	t.Helper()
	stream, err := pb.NewWatchClient(s.conn).Watch(s.ctx(t), grpc.MaxCallRecvMsgSize(1<<30))
	require.NoError(t, err)
	create := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: from, PrevKv: true}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	return stream
}

// events reads a watch up to a revision.
func events(t *testing.T, stream pb.Watch_WatchClient, upTo int64) (all []string) {
	t.Helper()
	for reached := int64(0); reached < upTo; {
		response, err := stream.Recv()
		require.NoError(t, err)
		require.False(t, response.GetCanceled(), "compacted at %d", response.GetCompactRevision())
		for _, e := range response.GetEvents() {
			if reached = e.GetKv().GetModRevision(); reached <= upTo {
				all = append(all, fmt.Sprint(e.GetType(), " ", describe(e.GetKv()), " after ", describe(e.GetPrevKv())))
			}
		}
	}
	return all
}

// writeUntilFenced writes until the source refuses, and returns a function that waits for that and
// returns the last acknowledged revision.
func writeUntilFenced(t *testing.T, source *side) (last func() int64) {
	t.Helper()
	var revision int64
	var writing sync.WaitGroup
	ctx := source.ctx(t)
	writing.Go(func() {
		for i := 0; ; i++ {
			response, err := source.Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "live/%d", i%50), Value: fmt.Append(nil, i)})
			if err != nil {
				assert.ErrorIs(t, err, rpctypes.ErrGRPCCorrupt)
				return
			}
			revision = response.GetHeader().GetRevision()
			time.Sleep(5 * time.Millisecond)
		}
	})
	t.Cleanup(writing.Wait)
	return func() int64 { writing.Wait(); return revision }
}

func TestMigrationUnderLoad(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"standalone": framework.Standalone, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			migrateUnderLoad(t, between(startEtcd(t, framework.Options{}), newSide(t, start(t, framework.Options{}))))
		})
	}
}

func migrateUnderLoad(t *testing.T, m *migration) {
	t.Helper()
	source, target := m.source, m.target
	source.grant(t, 1, 600)
	source.grant(t, 2, 700)
	source.fill(t, "old/", 300, 10)
	source.put(t, "leased", "1", 1)
	source.deletePrefix(t, "old/001")
	compacted := source.fill(t, "old/", 50, 20)
	source.compact(t, compacted)
	wide := "wide/" + strings.Repeat("k", 400)
	source.fill(t, wide, 1000, 100)
	early := target.watch(t, 0)
	_, err := early.Recv()
	require.NoError(t, err)

	run := m.follow(t)
	await(t, "the watch on the empty target to end as compacted", func() bool {
		response, err := early.Recv()
		require.NoError(t, err)
		return response.GetCompactRevision() != 0
	})
	require.Equal(t, source.keys(t, compacted), target.keys(t, compacted))
	followed := target.revision(t) + 1
	live := target.watch(t, followed)
	requireWritesRefused(t, target)

	source.deletePrefix(t, wide) // both need several parts
	source.put(t, "large", strings.Repeat("x", 1<<20), 2)
	source.grant(t, 3, 800)
	call(t, source, source.LeaseRevoke, &pb.LeaseRevokeRequest{ID: 1})
	await(t, "the leases", func() bool { return assert.ObjectsAreEqual(source.leases(t), target.leases(t)) })
	call(t, source, source.LeaseRevoke, &pb.LeaseRevokeRequest{ID: 3})
	source.grant(t, 3, 900)
	r, code := m.status(t)
	require.Zero(t, code)
	require.Equal(t, "following", r.Phase)

	lastWrite := writeUntilFenced(t, source)
	require.Contains(t, m.start(t, "cutover").succeeds(t), "The target accepts writes")
	last := lastWrite()
	require.Equal(t, last, target.revision(t))
	m.requireWritable(t, false, true)
	m.requireEqual(t)
	m.requireSameHash(t)
	require.Equal(t, events(t, source.watch(t, followed), last), events(t, live, last))
	require.Equal(t, events(t, source.watch(t, compacted+1), last), events(t, target.watch(t, compacted+1), last))

	resumed := target.watch(t, last+1)
	require.Equal(t, last+1, target.put(t, "live/0", "on the target", 3))
	require.Len(t, events(t, resumed, last+1), 1)
	require.Contains(t, m.start(t, "cutover").succeeds(t), "already finished")
	m.start(t, "abort").fails(t, "have changed since the cutover", "no fence was lifted")
	m.requireWritable(t, false, true)
	require.NoError(t, run.Signal(syscall.SIGTERM))
	run.succeeds(t)
}

func requireWritesRefused(t *testing.T, target *side) {
	t.Helper()
	ctx, put := target.ctx(t), &pb.PutRequest{Key: []byte("k")}
	failure := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"put":     failure(target.Put(ctx, put)),
		"delete":  failure(target.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("leased")})),
		"txn":     failure(target.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}})),
		"compact": failure(target.Compact(ctx, &pb.CompactionRequest{Revision: target.revision(t)})),
		"grant":   failure(target.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})),
		"revoke":  failure(target.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 2})),
		"role":    failure(target.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"})),
	} {
		assert.ErrorContains(t, err, refusal, name)
	}
}

// keepAlive renews a lease on a side until the returned function is called. That returns when the last
// acknowledged keepalive was sent.
func keepAlive(t *testing.T, s *side, id int64) (stop func() time.Time) {
	t.Helper()
	ctx, cancel := context.WithCancel(s.ctx(t))
	stream, err := s.LeaseKeepAlive(ctx)
	require.NoError(t, err)
	var last atomic.Pointer[time.Time]
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for ; ; time.Sleep(200 * time.Millisecond) {
			sent := time.Now()
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the error
			if response, err := stream.Recv(); err != nil || response.GetTTL() <= 0 {
				return
			}
			last.Store(&sent)
		}
	})
	return func() time.Time { cancel(); renewing.Wait(); return *last.Load() }
}

func (s *side) has(t *testing.T, key string) bool {
	t.Helper()
	return call(t, s, s.Range, &pb.RangeRequest{Key: []byte(key)}).GetCount() == 1
}

// The short lease is older than its TTL at the cutover, and its client then dies. The long lease's client
// stays on the source until the target's own timer would have run out.
func TestNoLeaseEndsEarly(t *testing.T) {
	t.Parallel()
	const shortTTL, longTTL = 5, 6
	m := between(startEtcd(t, framework.Options{}), newSide(t, framework.Split(t, framework.Options{})))
	source, target := m.source, m.target
	run := m.follow(t)
	source.grant(t, 1, shortTTL)
	stopShort := keepAlive(t, source, 1)
	source.grant(t, 2, longTTL)
	stopLong := keepAlive(t, source, 2)
	source.put(t, "short", "", 1)
	source.put(t, "long", "", 2)
	source.grant(t, 3, shortTTL+1)
	source.put(t, "expires on the source", "", 3)
	await(t, "an expiry on the source", func() bool { return !source.has(t, "expires on the source") })
	m.awaitRevision(t)
	require.Equal(t, source.keys(t, 0), target.keys(t, 0), "the target expires no lease")

	began := time.Now()
	m.start(t, "cutover").succeeds(t)
	stopShort()
	last := source.revision(t)
	await(t, "the short lease to expire on the target", func() bool { return !target.has(t, "short") })
	require.GreaterOrEqual(t, time.Since(began), shortTTL*time.Second)
	await(t, "the short lease to be overdue on the source", func() bool {
		return call(t, source, source.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: 1}).GetTTL() < 0
	})
	require.Equal(t, last, source.revision(t), "the fence stops expiry")
	require.True(t, source.has(t, "short"))

	renewed := stopLong()
	await(t, "the long lease to expire on the target", func() bool { return !target.has(t, "long") })
	require.GreaterOrEqual(t, time.Since(renewed), longTTL*time.Second)
	require.Contains(t, run.succeeds(t), "the migration is complete")
}

// The holder of a lock reaches etcd, although the command does not.
func TestRunKeepsALockWhileTheSourceIsOutOfReach(t *testing.T) {
	t.Parallel()
	const ttl = 6
	m := simple(t)
	m.source.grant(t, 1, ttl)
	stop := keepAlive(t, m.source, 1)
	m.source.put(t, "lock", "", 1)
	linked, silence := m.overLink(t)
	run := linked.start(t, "run", "--command-timeout=3s")
	run.Await(t, "following the source")
	m.start(t, "cutover").succeeds(t)
	run.Await(t, "the cutover has finished")
	heal := silence()
	run.Await(t, "the source does not respond")
	for end := time.Now().Add((ttl + 4) * time.Second); time.Now().Before(end); time.Sleep(poll) {
		require.True(t, m.target.has(t, "lock"))
	}
	heal()
	stop()
	require.Contains(t, run.succeeds(t), "the migration is complete")
}

func TestRunRestoresTheFenceOfEtcd(t *testing.T) {
	t.Parallel()
	m := simple(t)
	m.source.grant(t, 1, 5)
	stop := keepAlive(t, m.source, 1)
	var paused sync.Mutex
	var tested, seen atomic.Bool // the command has tested the fence, and has begun its next round
	from := relay(t, m.source, func(_ context.Context, p passage) error {
		paused.Lock()
		defer paused.Unlock()
		if p.method == "DeleteRange" {
			tested.Store(true)
		} else if p.method == "LeaseTimeToLive" && tested.Load() {
			seen.Store(true)
		}
		return nil
	})
	run := m.through(from, m.target.Endpoints()[0]).follow(t)
	m.start(t, "cutover").succeeds(t)
	await(t, "the command to see the fence", seen.Load)
	paused.Lock()
	_, err := m.source.Client(t).AlarmDisarm(m.source.ctx(t), &clientv3.AlarmMember{})
	require.NoError(t, err)
	m.source.put(t, "late", "value", 0)
	paused.Unlock()
	run.Await(t, "fencing it again")
	await(t, "the fence to return", func() bool { return !m.source.writable(t) })
	stop()
	run.fails(t, "holdfast standby lost")
	require.Contains(t, m.standby(t, "lost").succeeds(t), `PUT "late" "value"`)
}

func TestRunEndsWithTheSource(t *testing.T) {
	t.Parallel()
	const ttl = 5
	m := simple(t)
	m.source.grant(t, 1, ttl)
	stop := keepAlive(t, m.source, 1)
	run := m.start(t, "run", "--command-timeout=5s")
	run.Await(t, "following the source")
	require.Contains(t, m.start(t, "cutover").succeeds(t), `only while "holdfast migrate run" is running`)
	run.Await(t, "the cutover has finished")
	m.start(t, "abort").succeeds(t)
	m.recovered(t)
	m.awaitRevision(t)

	m.start(t, "cutover").succeeds(t)
	refusing := relay(t, m.source, func(_ context.Context, p passage) error {
		if p.method == "LeaseTimeToLive" {
			return rpctypes.ErrGRPCPermissionDenied
		}
		return nil
	})
	m.through(refusing, m.target.Endpoints()[0]).start(t, "run").fails(t, "permission denied", "no longer renewed")
	m.source.Stop(t)
	renewed := stop()
	require.Contains(t, run.succeeds(t), "the source is stopped")
	require.GreaterOrEqual(t, time.Since(renewed), ttl*time.Second, "until then, etcd could return to the holder")
	await(t, "the lease to expire", func() bool { return len(m.target.leases(t)) == 0 })
}

// A client that has moved renews its lease only on the target.
func TestAbortKeepsLiveLeases(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	source, target := m.source, m.target
	m.start(t, "cutover").succeeds(t)
	var renewed, overdue atomic.Bool
	relayed := m.through(relay(t, source, func(_ context.Context, p passage) error {
		switch {
		case p.response == nil:
			if p.method == "Alarm" && decode(p.request, &pb.AlarmRequest{}).GetAction() == pb.AlarmRequest_DEACTIVATE && !renewed.Load() {
				return status.Error(codes.InvalidArgument, "the fence is lifted before the lease is renewed")
			}
		case p.method == "LeaseKeepAlive":
			renewed.Store(true)
		case p.method == "LeaseTimeToLive" && overdue.Load(): // as after 603 s without a keepalive
			data, err := proto.Marshal(&pb.LeaseTimeToLiveResponse{ID: 1, TTL: -3, GrantedTTL: 600})
			p.response.ProtoReflect().SetUnknown(data)
			return err
		}
		return nil
	}), target.Endpoints()[0])

	overdue.Store(true)
	relayed.start(t, "abort").fails(t, "lease 1 is live on the target but has run out on the source", "no fence was lifted")
	m.requireWritable(t, false, true)
	overdue.Store(false)
	relayed.start(t, "abort").succeeds(t)
	m.recovered(t)
}

func (s *side) addUser(t *testing.T, name, password, role string) {
	t.Helper()
	call(t, s, s.UserAdd, &pb.AuthUserAddRequest{Name: name, Password: password, Options: &authpb.UserAddOptions{}})
	call(t, s, s.RoleAdd, &pb.AuthRoleAddRequest{Name: role})
	call(t, s, s.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: name, Role: role})
}

func (s *side) login(t *testing.T, name, password string) (err error) {
	t.Helper()
	s.token = ""
	response, err := s.Authenticate(s.ctx(t), &pb.AuthenticateRequest{Name: name, Password: password})
	s.token = response.GetToken()
	return err
}

func (s *side) enableAuth(t *testing.T, password string) {
	t.Helper()
	s.addUser(t, "root", password, "root")
	call(t, s, s.AuthEnable, &pb.AuthEnableRequest{})
	require.NoError(t, s.login(t, "root", password))
}

func tlsFlags(t *testing.T, s *side, prefix, commonName string) []string {
	t.Helper()
	flags := s.TLSFlags(t, commonName)
	for i := 0; i < len(flags); i += 2 {
		flags[i] = prefix + strings.TrimPrefix(flags[i], "--")
	}
	return flags
}

// The target's nodes would exit if they got auth while their peer ports bypass it.
func TestAuthIsNotCopiedToATargetWithOpenPorts(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, framework.Options{Args: []string{"--bcrypt-cost=4"}})
	target := newSide(t, framework.Split(t, framework.Options{WithoutSecret: true}))
	source.enableAuth(t, "secret")
	source.put(t, "key", "value", 0)
	m := between(source, target, "--from-user=root:secret")
	m.start(t, "run").fails(t, "auth cannot be enabled", "--cluster-secret-file")
	copied := call(t, target, target.Range, &pb.RangeRequest{Key: []byte("key"), Serializable: true})
	require.Empty(t, copied.GetKvs())
}

// The sides have different CAs and different root passwords.
func TestTLSAndAuthOnBothSides(t *testing.T) {
	t.Parallel()
	options := framework.Options{TLS: true, Args: []string{"--bcrypt-cost=4"}}
	source, target := startEtcd(t, options), newSide(t, framework.Standalone(t, options))
	source.enableAuth(t, "source-secret")
	target.enableAuth(t, "target-secret")
	source.addUser(t, "app", "first", "reader")
	source.addUser(t, "gone", "any", "gone")
	source.put(t, "app/key", "value", 0)
	secured := slices.Concat(tlsFlags(t, source, "--from-", ""), tlsFlags(t, target, "--to-", ""))
	m := between(source, target, append(secured, "--from-user=root:source-secret", "--to-user=root:target-secret")...)
	m.start(t, "run", "--from-user=app:first").fails(t, "permission denied")
	m.start(t, "run", "--to-user=root:wrong").fails(t, "the target", "authentication failed")

	run := m.start(t, "run")
	run.Await(t, "following the source")
	require.ErrorIs(t, target.login(t, "root", "target-secret"), rpctypes.ErrGRPCAuthFailed)
	require.NoError(t, target.login(t, "app", "first"))
	_, err := target.Range(target.ctx(t), &pb.RangeRequest{Key: []byte("app/key")})
	require.ErrorIs(t, err, rpctypes.ErrGRPCPermissionDenied)
	between(source, target, append(secured, "--to-user=app:first", "--from-user=app:first")...).start(t, "status").fails(t, "permission denied", "root role")

	permission := &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte("app/"), RangeEnd: []byte("app0")}
	call(t, source, source.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: "reader", Perm: permission})
	await(t, "the permission, with the same token", func() bool {
		_, err := target.Range(target.ctx(t), &pb.RangeRequest{Key: []byte("app/key")})
		return err == nil
	})
	run.Kill()
	call(t, source, source.UserDelete, &pb.AuthUserDeleteRequest{Name: "gone"})
	call(t, source, source.UserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "app", Password: "second"})
	output := run.Output() + m.start(t, "cutover").succeeds(t)
	require.NotContains(t, output, "-secret")

	require.ErrorIs(t, target.login(t, "app", "first"), rpctypes.ErrGRPCAuthFailed)
	require.NoError(t, target.login(t, "app", "second"))
	require.True(t, target.has(t, "app/key"))
	require.NoError(t, target.login(t, "root", "source-secret"))
	require.Equal(t, []string{"app", "root"}, call(t, target, target.UserList, &pb.AuthUserListRequest{}).GetUsers())
	m.requireEqual(t)
	m.requireWritable(t, false, true)
}
