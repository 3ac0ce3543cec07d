package trace

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// has requires attributes of a span. pairs has names, without the prefix "holdfast."
// if they start with a dot, and values.
func has(t *testing.T, s span, pairs ...any) {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		name := pair[0].(string)
		if name[0] == '.' {
			name = "holdfast" + name
		}
		require.Equal(t, fmt.Sprint(pair[1]), s.get(name), "%s of %s", name, s.name)
	}
}

func TestSpansDescribeTheirCalls(t *testing.T) {
	eachShape(t, []string{"--trusted-forwarders=127.0.0.1"}, func(t *testing.T, r *rig) {
		const password, value = "secret-password", "secret-value"
		harness.EnableAuth(t, r.client, password)
		client, ctx := harness.Login(t, "root", password, r.ClientURL(r.proxy)), bounded(t)
		lease, err := client.Grant(ctx, 60)
		require.NoError(t, err)
		put, err := client.Put(ctx, "put\xff", value, clientv3.WithLease(lease.ID))
		require.NoError(t, err)
		_, err = client.Get(ctx, "p", clientv3.WithPrefix(), clientv3.WithLimit(5))
		require.NoError(t, err)
		_, err = client.Txn(ctx).If(clientv3.Compare(clientv3.Value("if"), "=", value)).
			Then(clientv3.OpPut("then", value, clientv3.WithLease(lease.ID)), clientv3.OpGet("a")).
			Else(clientv3.OpDelete("else")).Commit()
		require.NoError(t, err)
		_, err = client.Put(ctx, "mistake", value, clientv3.WithLease(404))
		require.Error(t, err)
		_, err = client.KeepAliveOnce(ctx, lease.ID)
		require.NoError(t, err)
		require.True(t, (<-client.Watch(ctx, "watch", clientv3.WithCreatedNotify(), clientv3.WithRev(2))).Created)
		require.True(t, (<-client.Watch(ctx, "empty", clientv3.WithRange("a"))).Canceled)
		_, err = client.UserAdd(ctx, "guest", password)
		require.NoError(t, err)
		require.True(t, (<-harness.Login(t, "guest", password, r.ClientURL(r.proxy)).Watch(ctx, "denied")).Canceled)
		login, err := client.Authenticate(ctx, "root", password)
		require.NoError(t, err)
		require.NoError(t, r.post(ctx, "/v3/kv/range", map[string][]byte{"key": []byte("json"), "range_end": []byte("z")},
			"Authorization", login.Token, "X-Forwarded-For", "192.0.2.7"))
		require.Error(t, r.post(ctx, "/v3/kv/deleterange", value))

		spans := r.collector.all()
		byKey := func(key string) span { return only(t, having(spans, "holdfast.key", key)) }
		has(t, byKey(`put\xff`), "user.name", "root", "client.address", "127.0.0.1", ".revision", put.Header.Revision,
			".lease.id", lease.ID, ".response.bytes", proto.Size((*pb.PutResponse)(put)))
		has(t, byKey("p"), ".range_end", "q", ".request.limit", 5, ".request.bytes", 8, ".response.count", 1)
		has(t, byKey("else"), ".txn.compare.count", 1, ".txn.compare.key", "if", ".txn.success.count", 2,
			".txn.success.key", "then", ".txn.success.lease", lease.ID, ".txn.failure.type", "DeleteRange",
			".txn.succeeded", false, ".txn.read_only", false)
		has(t, byKey("watch"), "rpc.method", "Watch", ".request.revision", 2, "user.name", "root")
		has(t, byKey("empty"), "rpc.response.status_code", "INVALID_ARGUMENT")
		has(t, byKey("denied"), "rpc.response.status_code", "PERMISSION_DENIED", "user.name", "guest")
		has(t, byKey("json"), "client.address", "192.0.2.7", "user.name", "root", ".response.count", 1)
		require.Contains(t, byKey("json").events, "encode")
		has(t, only(t, having(spans, "rpc.method", "DeleteRange")), "rpc.response.status_code", "INVALID_ARGUMENT")
		has(t, named(spans, "etcdserverpb.Auth/Authenticate")[0], "user.name", "root")
		has(t, only(t, named(spans, "etcdserverpb.Lease/LeaseGrant")), ".lease.hex", fmt.Sprintf("%016x", lease.ID))
		has(t, only(t, named(spans, "etcdserverpb.Lease/LeaseKeepAlive")), ".lease.id", lease.ID, ".lease.ttl_s", 60)
		require.Contains(t, show(r.collector.of(named(spans, "etcdserverpb.Auth/UserAdd")[0].trace)), "fsync "+r.leader)
		has(t, byKey("mistake"), "rpc.response.status_code", "NOT_FOUND", "error.type", "")
		for _, s := range r.collector.of(byKey("mistake").trace) {
			require.False(t, s.failed, s.name)
		}
		r.Stop(t)
		require.NotContains(t, r.collector.raw.String(), "secret")
		require.NotContains(t, r.collector.raw.String(), login.Token)
	})
}

func TestATransactionIsFoundByTheKeysThatItWrote(t *testing.T) {
	eachShape(t, nil, func(t *testing.T, r *rig) {
		put := func(key string) clientv3.Op { return clientv3.OpPut(key, "v") }
		exists := clientv3.Compare(clientv3.Version("compared"), ">", 0)
		_, err := r.client.Txn(bounded(t)).If(exists).Then(put("skipped")).Else(
			clientv3.OpGet("read"), put("put"), clientv3.OpDelete("first"),
			clientv3.OpTxn(nil, []clientv3.Op{put("then")}, []clientv3.Op{put("not else")}),
			clientv3.OpTxn([]clientv3.Cmp{exists}, []clientv3.Op{put("not then")}, []clientv3.Op{put("else")}),
		).Commit()
		require.NoError(t, err)
		spans := named(r.collector.all(), "etcdserverpb.KV/Txn")
		for _, key := range []string{"put", "first", "then", "else"} {
			require.Len(t, search(spans, "holdfast.key", key), 1, key)
		}
		for _, key := range []string{"compared", "skipped", "read", "not else", "not then"} {
			require.Empty(t, search(spans, "holdfast.key", key), key)
		}
	})
}

func TestTheStepsOfALockNestAndKeysCanBeLeftOut(t *testing.T) {
	eachShape(t, []string{"--trace-keys=none"}, func(t *testing.T, r *rig) {
		r.holdLock(t)
		r.lock(traced(bounded(t), sampledTrace, "01"), t)
		spans := r.collector.all()
		lock := only(t, named(spans, "v3lockpb.Lock/Lock"))
		require.Equal(t, clientSpan, lock.up)
		for _, step := range []string{"etcdserverpb.Lease/LeaseGrant", "etcdserverpb.KV/Txn", "lock_wait"} {
			require.Equal(t, lock.id, only(t, named(spans, step)).up, step)
		}
		r.Stop(t)
		require.NotContains(t, r.collector.raw.String(), key)
	})
}

func TestSlowAndFailedCallsAreKeptUpToARate(t *testing.T) {
	eachShape(t, []string{rarely, "--metrics=extensive"}, func(t *testing.T, r *rig) {
		const calls, burst = 150, 100
		putAll := func(key string, options ...clientv3.OpOption) error {
			var group errgroup.Group
			for range calls {
				group.Go(func() error {
					_, err := r.client.Put(t.Context(), key, "v", options...)
					return err
				})
			}
			return group.Wait()
		}
		require.NoError(t, putAll("fast"))
		require.Error(t, putAll("mistake", clientv3.WithLease(404)))
		slowDisks(2*slowSync, r.leader)
		require.NoError(t, putAll("slow"))

		spans, output := r.collector.all(), r.Output(t)
		require.Empty(t, having(spans, "holdfast.key", "fast"))
		require.Len(t, having(spans, "holdfast.key", "mistake"), burst)
		slow := having(spans, "holdfast.key", "slow")
		require.InDelta(t, burst+10, len(slow), 10)
		require.Len(t, slow, strings.Count(output, `"key":"slow"`), "one for each line of the slow log")
		for _, s := range slow {
			require.Contains(t, output, s.trace)
		}

		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, r.ClientURL(r.proxy)+"/metrics", http.NoBody)
		require.NoError(t, err)
		request.Header.Set("Accept", "application/openmetrics-text; version=1.0.0")
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Contains(t, string(page), `le="1"}`, "queries select buckets by this spelling")
		require.Contains(t, string(page), `quantile="1"}`)
		exemplars := regexp.MustCompile(`grpc_server_handling_seconds_bucket.* # {trace_id="(\w+)"}`).
			FindAllSubmatch(page, -1)
		require.NotEmpty(t, exemplars)
		for _, exemplar := range exemplars {
			require.NotEmpty(t, r.collector.of(string(exemplar[1])))
		}
	})
}

func TestARatioOfZeroKeepsNothing(t *testing.T) {
	eachShape(t, []string{"--otlp-sample-ratio=0"}, func(t *testing.T, r *rig) {
		slowDisks(2*slowSync, r.leader)
		r.put(t, key)
		slowDisks(world.SyncDefault, r.leader)
		r.freezeFollowers(t, 500*time.Millisecond)
		r.get(t, key)
		require.Empty(t, r.collector.all())
		require.Regexp(t, `"slow request".*"longest_stage":"fsync"`, r.Output(t))
		require.NotContains(t, r.Output(t), "trace_id")
	})
}

func TestEachPutReachesOneDelivery(t *testing.T) {
	eachShape(t, nil, func(t *testing.T, r *rig) {
		const watches, puts = 300, 60
		for range watches {
			require.True(t, (<-r.client.Watch(t.Context(), key, clientv3.WithCreatedNotify())).Created)
		}
		var group errgroup.Group
		for range puts {
			group.Go(func() error {
				_, err := r.client.Put(t.Context(), key, "v")
				return err
			})
		}
		require.NoError(t, group.Wait())
		calls := named(having(r.collector.all(), "holdfast.key", key), "etcdserverpb.KV/Put")
		require.Len(t, calls, puts)
		for _, call := range calls {
			spans := r.collector.of(call.trace)
			write := only(t, named(spans, "holdfast.consensus/propose"))
			require.Equal(t, write.id, only(t, named(spans, "send etcdserverpb.Watch")).up)
			require.Less(t, len(spans), 30)
		}
	})
}

func TestAnIdleSystemMakesNoTraces(t *testing.T) {
	eachShape(t, nil, func(t *testing.T, r *rig) {
		framework.StartProcess(t, runner.Process{
			Name: "backup", Path: framework.Program(t, "holdfast"),
			Args: []string{"backup", "run", "--endpoints", r.ClientURL(r.proxy), "--to", filepath.Join(t.TempDir(), "backup")},
		})
		time.Sleep(5 * time.Second)
		before := r.collector.all()
		require.NotEmpty(t, named(before, "etcdserverpb.Maintenance/Snapshot"), "the backup runs")
		time.Sleep(70 * time.Second)
		require.Empty(t, show(r.collector.all()[len(before):]))
	})
}

// Time passes only while a call waits, so a put that waited for the collector would take as long as an export.
func TestAFrozenCollectorDelaysNoCall(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		frozen, err := host.Current().Listen(&net.ListenConfig{}, t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		c := framework.Standalone(t, framework.Options{OTLPEndpoint: frozen.Addr().String()})
		slowDisks(time.Millisecond, "s1")
		client := c.Client(t)
		for range 2500 { // with four spans each in the proxy, that is more than its queue holds
			began := time.Now()
			_, err := client.Put(t.Context(), key, "v")
			require.NoError(t, err)
			require.Less(t, time.Since(began), 50*time.Millisecond)
		}
		require.Positive(t, harness.Metric(t, c, "s1", "holdfast_trace_spans_dropped_total"))
	})
}

func TestTheRatioIsTheShareOfCalls(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := newRig(t, false, []string{"--otlp-sample-ratio=0.5"})
		for range 1000 {
			r.get(t, key, clientv3.WithSerializable())
		}
		require.InDelta(t, 500, len(having(r.collector.all(), "holdfast.key", key)), 110) // seven standard deviations
	})
}
