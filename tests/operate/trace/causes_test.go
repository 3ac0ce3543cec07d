package trace

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	// rarely turns tracing on, but samples no call of a test.
	rarely = "--otlp-sample-ratio=1e-12"
	// slowSync is the least time that a slow disk takes for a sync.
	slowSync = 200 * time.Millisecond
)

// rig is a simulated cluster of three voters that exports its traces, and a client of one proxy.
type rig struct {
	*framework.Cluster
	collector *receiver
	network   *relay.Network
	// proxy serves the client. In a standalone cluster it is a follower.
	proxy, leader string
	followers     []string
	client        *clientv3.Client
}

// eachShape runs a test on a standalone cluster and on the split system, whose proxies get the flags.
func eachShape(t *testing.T, flags []string, test func(*testing.T, *rig)) {
	t.Helper()
	t.Parallel()
	for _, shape := range []string{"standalone", "split"} {
		sim.Run(t, shape, func(t *testing.T) { test(t, newRig(t, shape == "split", flags)) })
	}
}

func newRig(t *testing.T, split bool, flags []string) *rig {
	t.Helper()
	// A process takes its budget from this limit when it starts. Two lists of 2 MB then fill their queue.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(160 << 20))
	options, network := harness.Relayed(t)
	r := &rig{collector: listen(t), network: network, proxy: "proxy1"}
	options.OTLPEndpoint, options.Args, options.Extra = r.collector.address, flags, map[string][]string{}
	start, members := framework.StandaloneCluster, []string{"s1", "s2", "s3"}
	if split {
		start, members = framework.Split, []string{"n1", "n2", "n3"}
		options.Without = []string{"hub2", "lease2"}
		world.Current().Machine("hub1").SetClock(-time.Hour)
		if slices.Contains(flags, rarely) {
			options.Extra["lease1"] = []string{rarely}
		}
	}
	for i, name := range members {
		options.Extra[name] = []string{"--avoid-degraded-members=false", "--auto-membership"} // a slow leader stays
		world.Current().Machine(name).SetClock(time.Duration(i) * time.Hour)
	}
	r.Cluster = start(t, options)
	t.Cleanup(func() { slowDisks(world.SyncDefault, r.Processes()...) }) // so that they stop in time
	r.leader, r.followers = harness.Leader(t, r.Cluster)
	if !split {
		r.proxy = r.followers[0]
	}
	r.client = r.ClientAt(t, r.ClientURL(r.proxy))
	r.put(t, "first")
	return r
}

func (r *rig) put(t *testing.T, key string) {
	t.Helper()
	_, err := r.client.Put(bounded(t), key, "v")
	require.NoError(t, err)
}

func (r *rig) get(t *testing.T, key string, options ...clientv3.OpOption) {
	t.Helper()
	_, err := r.client.Get(bounded(t), key, options...)
	require.NoError(t, err)
}

func slowDisks(each time.Duration, names ...string) {
	for _, name := range names {
		world.Current().Machine(name).SetSyncTime(each)
	}
}

// freezeFollowers stops both followers for a while. The client moves to a proxy that still runs.
func (r *rig) freezeFollowers(t *testing.T, d time.Duration) {
	t.Helper()
	// A follower that freezes during a sync reports a slow sync. So let the earlier writes reach every disk.
	time.Sleep(10 * time.Second)
	if r.proxy == r.followers[0] {
		r.proxy, r.client = r.leader, r.ClientAt(t, r.ClientURL(r.leader))
	}
	for _, name := range r.followers {
		r.Kill(t, name, syscall.SIGSTOP)
		time.AfterFunc(d, func() { r.Signal(name, syscall.SIGCONT) })
	}
}

// explains makes a call with the key "traced", and finds its trace by that key. The trace and the slow log must blame
// the stage at one of the members, and the stages must account for 90% of the time that the client has waited.
func (r *rig) explains(t *testing.T, call func(), stage string, members ...string) []span {
	t.Helper()
	began := time.Now()
	call()
	took := time.Since(began)
	t.Log("the client has waited", took)
	root := only(t, having(r.collector.all(), "holdfast.key", key))
	spans := r.collector.of(root.trace)
	t.Logf("\n%s", show(spans))
	member := root.get("holdfast.longest_stage.member")
	require.Equal(t, stage, root.get("holdfast.longest_stage"))
	require.Contains(t, members, member)
	kept := "slow"
	if root.get("error.type") != "" {
		kept = "failed"
	}
	require.Equal(t, kept, root.get("holdfast.kept"))
	require.NotEmpty(t, having(having(spans, "holdfast.stage", stage), "holdfast.member", member))
	require.GreaterOrEqual(t, accounted(spans), took*9/10)
	for _, s := range spans {
		require.True(t, s.start >= root.start && s.end <= root.end, "%s lies outside the call", s.name)
	}
	const line = `"slow request".*"key":%q.*"longest_stage":%q,"longest_stage_member":%q.*"trace_id":%q`
	require.Regexp(t, fmt.Sprintf(line, key, stage, member, root.trace), r.Output(t))
	return spans
}

// accounted returns the time that is covered by stages that name a cause, as opposed to containing other stages.
func accounted(spans []span) (sum time.Duration) {
	var until time.Duration
	containers := []string{"", "attempt", "hedge", "handle", "shared_read", "receive"}
	byStart := func(a, b span) int { return cmp.Compare(a.start, b.start) }
	for _, s := range slices.SortedFunc(slices.Values(spans), byStart) {
		stage := s.get("holdfast.stage")
		if !slices.Contains(containers, stage) && !strings.Contains(stage, "/") {
			sum += max(0, s.end-max(s.start, until))
			until = max(until, s.end)
		}
	}
	return sum
}

func TestASlowCallNamesItsCause(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(*testing.T, *rig){
		"slow disks on the leader and a follower": slowLeaderDisk,
		"slow disks on both followers":            slowFollowerDisks,
		"a slow leader that hands over":           slowLeaderHandsOver,
		"far followers":                           farFollowers,
		"frozen followers":                        frozenFollowers,
		"a read without a quorum":                 readWithoutQuorum,
		"a client that gives up":                  clientGivesUp,
		"a killed leader":                         killedLeader,
		"a full write queue":                      fullWriteQueue,
		"large JSON puts":                         largeJSONPuts,
		"a list behind other lists":               listBehindLists,
		"a lagging replica":                       laggingReplica,
		"a lock that is held":                     heldLock,
	} {
		t.Run(name, func(t *testing.T) { eachShape(t, []string{rarely, "--warning-unary-request-duration=20ms"}, scenario) })
	}
}

// The slow follower is slower still, but the other one completes the quorum.
func slowLeaderDisk(t *testing.T, r *rig) {
	slowDisks(slowSync, r.leader)
	slowDisks(3*slowSync, r.followers[1])
	spans := r.explains(t, func() { r.put(t, key) }, "fsync", r.leader)
	require.Contains(t, only(t, named(spans, "handle "+r.leader)).events, "ack "+r.followers[1])
	for stage, part := range map[string]string{"attempt": "proxy", "handle": "consensus-node", "fsync": "consensus-node"} {
		require.Equal(t, part, only(t, named(spans, stage+" "+r.leader)).part(), stage)
	}

	load, err := statusv1.NewUsageClient(r.client.ActiveConnection()).Load(bounded(t), &statusv1.LoadRequest{})
	require.NoError(t, err)
	slowest := load.GetLoad().GetSlowest()
	listed := slowest[slices.IndexFunc(slowest, func(s *statusv1.SlowRequest) bool { return string(s.GetKey()) == key })]
	require.Equal(t, []string{"fsync " + r.leader, spans[0].trace},
		[]string{listed.GetLongestStage(), listed.GetTraceId()})
}

func TestATransactionIsAttributedToTheBranchThatRan(t *testing.T) {
	eachShape(t, []string{rarely, "--warning-unary-request-duration=20ms"}, func(t *testing.T, r *rig) {
		slowDisks(slowSync, r.leader, r.followers[0], r.followers[1])
		_, err := r.client.Txn(bounded(t)).If(clientv3.Compare(clientv3.Version("/lock"), ">", 0)).
			Then(clientv3.OpPut("/skipped/7", "")).
			Else(clientv3.OpGet("/lock"), clientv3.OpPut("/orders/7", "")).Commit()
		require.NoError(t, err)
		only(t, having(r.collector.all(), "holdfast.key", "/orders/7"))
		require.Regexp(t, `"slow request".*KV/Txn.*"key":"/orders/7"`, r.Output(t))

		load, err := statusv1.NewUsageClient(r.client.ActiveConnection()).Load(bounded(t), &statusv1.LoadRequest{})
		require.NoError(t, err)
		var listed []string
		for _, s := range load.GetLoad().GetSlowest() {
			listed = append(listed, string(s.GetKey()))
		}
		for _, prefix := range load.GetLoad().GetPrefixes() {
			listed = append(listed, string(prefix.GetPrefix()))
		}
		require.Subset(t, listed, []string{"/orders/7", "/orders/"})
		require.NotContains(t, listed, "/lock")
	})
}

// The entry is durable everywhere after one sync, but the former leader applies it only after its next.
func slowLeaderHandsOver(t *testing.T, r *rig) {
	next, err := r.client.Status(bounded(t), harness.MemberURL(r.Cluster, r.followers[1]))
	require.NoError(t, err)
	leader := r.ClientAt(t, harness.MemberURL(r.Cluster, r.leader))
	slowDisks(slowSync, r.leader)
	var moving errgroup.Group
	moving.Go(func() error {
		time.Sleep(slowSync / 10)
		slowDisks(slowSync/4, r.leader)
		_, err := leader.MoveLeader(t.Context(), next.Header.MemberId)
		return err
	})
	spans := r.explains(t, func() { r.put(t, key) }, "fsync", r.leader)
	require.NotEmpty(t, named(spans, "commit "+r.leader))
	require.NoError(t, moving.Wait())
}

func slowFollowerDisks(t *testing.T, r *rig) {
	slowDisks(slowSync, r.followers[1])
	slowDisks(5*slowSync, r.followers[0])
	r.explains(t, func() { r.put(t, key) }, "fsync", r.followers[1])
}

// moveAway puts a distance between the leader and a member.
func (r *rig) moveAway(name string, distance time.Duration) {
	r.network.Inject(relay.Fault{From: r.leader, To: name, Mutual: true, Distance: distance})
	// Only new connections get the distance.
	end := r.network.Inject(relay.Fault{
		From: r.leader, To: name, Mutual: true, OnlyEstablished: true, Mode: relay.Refused,
	})
	time.Sleep(4 * time.Second) // the round trip is measured once a second
	end()
}

func farFollowers(t *testing.T, r *rig) {
	if r.proxy == r.followers[0] {
		r.client = r.ClientAt(t, r.ClientURL(r.leader))
	}
	for _, name := range r.followers {
		r.moveAway(name, 40*time.Millisecond)
	}
	r.explains(t, func() { r.put(t, key) }, "network", r.followers...)
}

func frozenFollowers(t *testing.T, r *rig) {
	r.freezeFollowers(t, 500*time.Millisecond)
	r.explains(t, func() { r.put(t, key) }, "ack", r.followers...)
}

func readWithoutQuorum(t *testing.T, r *rig) {
	r.freezeFollowers(t, 500*time.Millisecond)
	spans := r.explains(t, func() { r.get(t, key) }, "ack", r.followers...)
	require.Regexp(t,
		`"apply request took too long".*"longest_stage":"ack".*"trace_id":"`+spans[0].trace, r.Output(t))
}

// The leader has not answered when the call ends, so the proxy has to ask it for the stages.
func clientGivesUp(t *testing.T, r *rig) {
	slowDisks(5*slowSync, r.leader)
	r.explains(t, func() {
		ctx, cancel := context.WithTimeout(t.Context(), slowSync)
		defer cancel()
		_, err := r.client.Put(ctx, key, "v")
		require.Error(t, err)
	}, "fsync", r.leader)
}

func killedLeader(t *testing.T, r *rig) {
	r.Kill(t, r.leader, syscall.SIGKILL)
	time.Sleep(time.Millisecond) // the proxy sees its connection end, so the put is not lost in it
	r.explains(t, func() { r.put(t, key) }, "leader_wait", r.leader)
}

func fullWriteQueue(t *testing.T, r *rig) {
	slowDisks(slowSync/2, r.leader)
	var others errgroup.Group
	value := strings.Repeat("v", 700_000)
	for range 14 {
		others.Go(func() error {
			_, err := r.client.Put(t.Context(), "other", value)
			return err
		})
	}
	time.Sleep(slowSync / 10)
	time.AfterFunc(slowSync/10, func() { slowDisks(world.SyncDefault, r.leader) }) // only the queue remains
	r.explains(t, func() { r.put(t, key) }, "queue:writes", r.proxy)
	require.NoError(t, others.Wait())
}

// post makes a call of the JSON API. headers has pairs of a name and a value.
func (r *rig) post(ctx context.Context, path string, request any, headers ...string) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, r.ClientURL(r.proxy)+path,
		strings.NewReader(string(body)))
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(headers, 2) {
		post.Header.Set(pair[0], pair[1])
	}
	response, err := http.DefaultClient.Do(post)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	return errors.Join(err, response.Body.Close())
}

func largeJSONPuts(t *testing.T, r *rig) {
	put := func(key string) error {
		return r.post(t.Context(), "/v3/kv/put", map[string][]byte{"key": []byte(key), "value": make([]byte, 900_000)})
	}
	slowDisks(slowSync, r.leader)
	var others errgroup.Group
	for range 3 {
		others.Go(func() error { return put("other") })
	}
	time.Sleep(slowSync / 10)
	slowDisks(world.SyncDefault, r.leader)
	r.explains(t, func() { require.NoError(t, put(key)) }, "queue:large_requests", r.proxy)
	require.NoError(t, others.Wait())
}

func listBehindLists(t *testing.T, r *rig) {
	for i := range 4 {
		_, err := r.client.Put(bounded(t), fmt.Sprint(key, "/", i), strings.Repeat("v", 500_000))
		require.NoError(t, err)
	}
	other := r.ClientWith(t, []grpc.DialOption{grpc.WithStaticStreamWindowSize(64 << 10)}, r.ClientURL(r.proxy))
	for i := range int64(2) { // these lists are never read
		stream, err := other.ActiveConnection().NewStream(bounded(t), &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), Limit: 100 + i}))
	}
	time.Sleep(100 * time.Millisecond)
	r.explains(t, func() { r.get(t, key, clientv3.WithPrefix()) }, "queue:page_responses", r.proxy)
}

func laggingReplica(t *testing.T, r *rig) {
	replica := r.leader[:1] + "4"
	r.Reserve(t, replica)
	r.StartNew(t, replica, "--replica=true")
	if replica == "s4" {
		r.client = r.ClientAt(t, r.ClientURL(replica))
	}
	own, err := pb.NewMaintenanceClient(r.Conn(t, harness.MemberURL(r.Cluster, replica))).
		Status(bounded(t), &pb.StatusRequest{})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		got, err := r.client.Get(t.Context(), "first")
		return err == nil && got.Header.MemberId == own.GetHeader().GetMemberId()
	}, timeout, 100*time.Millisecond, "the replica serves the reads")
	slowDisks(10*slowSync, replica)
	r.put(t, "other")
	spans := r.explains(t, func() { r.get(t, key) }, "apply_wait", replica)
	require.Equal(t, "no answer", only(t, named(spans, "attempt "+replica)).get("holdfast.outcome"))
	require.Contains(t, show(spans), "hedge ")
}

// holdLock takes the lock "traced" for a second, without the Lock service, and returns its key.
func (r *rig) holdLock(t *testing.T) string {
	t.Helper()
	const holder = key + "/holder"
	r.put(t, holder)
	go func() {
		time.Sleep(time.Second)
		_, _ = r.client.Delete(t.Context(), holder) // the waiter fails otherwise
	}()
	return holder
}

func (r *rig) lock(ctx context.Context, t *testing.T) {
	t.Helper()
	_, err := v3lockpb.NewLockClient(r.client.ActiveConnection()).Lock(ctx, &v3lockpb.LockRequest{Name: []byte(key)})
	require.NoError(t, err)
}

func heldLock(t *testing.T, r *rig) {
	holder := r.holdLock(t)
	spans := r.explains(t, func() { r.lock(bounded(t), t) }, "lock_wait", r.proxy)
	require.Len(t, having(spans, "holdfast.lock.ahead", holder), 1)
	require.Contains(t, show(spans), "etcdserverpb.KV/Txn")
}
