// Package overload tests large reads and greedy clients against real processes.
package overload

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

// memoryLimit gives the servers a budget of 100 MiB. One list fills their queue of large responses, and one more may be overdue.
const memoryLimit = 200 << 20

func TestMain(m *testing.M) {
	os.Setenv("GOMEMLIMIT", strconv.Itoa(memoryLimit))
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcdctl")...))
}

// The data is 30 MB. It begins with small values, so that the node underestimates a list's size at first.
const (
	smallValues, smallBytes = 1100, 1000
	largeValues, largeBytes = 58, 500_000
	timeout                 = time.Minute
)

func keyAt(n int) string { return fmt.Sprintf("list/%05d", n) }

func valueAt(n int) []byte {
	if n < smallValues {
		return bytes.Repeat([]byte{byte(n)}, smallBytes)
	}
	return bytes.Repeat([]byte{byte(n)}, largeBytes)
}

// fill writes the values with more in flight than a proxy admits.
func fill(ctx context.Context, t *testing.T, client *clientv3.Client) {
	t.Helper()
	var group errgroup.Group
	group.SetLimit(20)
	for n := range smallValues + largeValues {
		group.Go(func() error {
			for { // a slow disk or an election can fail a put, and repeating one does no harm
				if _, err := client.Put(ctx, keyAt(n), string(valueAt(n))); err == nil || ctx.Err() != nil {
					return err
				}
			}
		})
	}
	require.NoError(t, group.Wait())
}

func checkList(list *pb.RangeResponse) error {
	if len(list.GetKvs()) != smallValues+largeValues || list.GetCount() != smallValues+largeValues || list.GetHeader().GetRevision() == 0 {
		return fmt.Errorf("%d keys, count %d, header %v", len(list.GetKvs()), list.GetCount(), list.GetHeader())
	}
	for n, kv := range list.GetKvs() {
		if string(kv.GetKey()) != keyAt(n) || !bytes.Equal(kv.GetValue(), valueAt(n)) {
			return fmt.Errorf("key-value %d is wrong", n)
		}
	}
	return nil
}

func list(ctx context.Context, client *clientv3.Client, options ...clientv3.OpOption) error {
	response, err := client.Get(ctx, "list/", append(options, clientv3.WithPrefix())...)
	if err != nil {
		return err
	}
	return checkList((*pb.RangeResponse)(response))
}

// metric returns the value of one series at an endpoint, or -1 if it is missing.
func metric(t *testing.T, endpoint, series string) float64 {
	t.Helper()
	_, page := framework.Get(t, endpoint+"/metrics")
	match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(page)
	if match == nil {
		return -1
	}
	value, _ := strconv.ParseFloat(match[1], 64)
	return value
}

func usedRatio(queue string) string { return `holdfast_queue_used_ratio{queue="` + queue + `"}` }

// frozen is a connection that stops reading after 100 KB, like that of a paused process.
type frozen struct {
	net.Conn
	read atomic.Int64
	thaw <-chan struct{}
}

func (f *frozen) Read(b []byte) (int, error) {
	if f.read.Load() > 100_000 {
		<-f.thaw
	}
	n, err := f.Conn.Read(b)
	f.read.Add(int64(n))
	return n, err
}

// startFrozenList starts a list whose response is not read until the test ends.
func startFrozenList(t *testing.T, endpoint string) {
	t.Helper()
	var socket atomic.Pointer[frozen]
	conn, err := grpc.NewClient("passthrough:///"+framework.HostPort(t, endpoint), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			f := &frozen{Conn: conn, thaw: t.Context().Done()}
			socket.Store(f)
			return f, err
		}))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	go pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("list/"), RangeEnd: []byte("list0")}, grpc.MaxCallRecvMsgSize(1<<30))
	require.Eventually(t, func() bool { return socket.Load() != nil && socket.Load().read.Load() > 100_000 }, timeout, 10*time.Millisecond)
}

func TestLargeReads(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"standalone": framework.Standalone, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, framework.Options{})
			endpoint := c.Endpoints()[0]
			client := c.ClientAt(t, endpoint)
			fill(bounded(t), t, client)

			t.Run("responses are complete", func(t *testing.T) { completeResponses(bounded(t), t, client) })
			t.Run("concurrent lists wait and none is refused", func(t *testing.T) { concurrentLists(t, c, endpoint) })
			t.Run("a response that can never fit is refused", func(t *testing.T) { refusesWhatCanNeverFit(t, client) })
			t.Run("status shows the budgets", func(t *testing.T) { statusShowsTheBudgets(t, endpoint) })
			t.Run("clients that stop reading block nothing for long", func(t *testing.T) { frozenReaders(t, client, endpoint) })
			for _, queue := range []string{"writes", "page_responses", "large_responses", "overdue_responses"} {
				require.Eventually(t, func() bool { return metric(t, endpoint, usedRatio(queue)) == 0 }, timeout, 10*time.Millisecond, queue)
			}
		})
	}
}

var bounded = testctx.Factory(timeout)

func concurrentLists(t *testing.T, c *framework.Cluster, endpoint string) {
	var group errgroup.Group
	for i := range int64(5) {
		ctx, client := bounded(t), c.ClientAt(t, endpoint)
		group.Go(func() error { return list(ctx, client, clientv3.WithLimit(1e6+i)) }) // equal lists would share their memory
	}
	require.NoError(t, group.Wait())
	require.Zero(t, metric(t, endpoint, `holdfast_queue_refused_total{queue="large_responses"}`))
}

// The first frozen list becomes overdue. The second then holds the budget until its connection is closed.
func frozenReaders(t *testing.T, client *clientv3.Client, endpoint string) {
	startFrozenList(t, endpoint)
	startFrozenList(t, endpoint)
	_, err := client.Put(bounded(t), "other", "value")
	require.NoError(t, err)
	page, err := client.Get(bounded(t), keyAt(smallValues), clientv3.WithFromKey(), clientv3.WithLimit(4))
	require.NoError(t, err)
	require.Len(t, page.Kvs, 4)
	require.NoError(t, list(bounded(t), client))
	require.Positive(t, metric(t, endpoint, `holdfast_queue_wait_seconds_count{queue="large_responses"}`))
	require.Eventually(t, func() bool { return metric(t, endpoint, "holdfast_proxy_slow_readers_closed_total") > 0 }, timeout, 10*time.Millisecond)
}

func completeResponses(ctx context.Context, t *testing.T, client *clientv3.Client) {
	require.NoError(t, list(ctx, client))
	require.NoError(t, list(ctx, client, clientv3.WithSerializable()))

	txn, err := client.Txn(ctx).If(clientv3.Compare(clientv3.Version(keyAt(0)), ">", 0)).
		Then(clientv3.OpGet(keyAt(0)), clientv3.OpGet("list/", clientv3.WithPrefix())).Commit()
	require.NoError(t, err)
	require.True(t, txn.Succeeded)
	require.NoError(t, checkList(txn.Responses[1].GetResponseRange()))
}

// During a rolling upgrade, responses in parts pass between the two builds.
func TestLargeReadsWithTheReleasedBuild(t *testing.T) {
	for name, upgraded := range map[string][]string{"nodes": {"n1", "n2", "n3"}, "proxy": {"proxy1"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := framework.Split(t, framework.Options{Build: framework.Released})
			for _, process := range upgraded {
				c.Kill(t, process, os.Kill)
				c.Wait(t, process)
				c.UseBuild(t, process, framework.Program)
			}
			c.StartAll(t, upgraded...)
			client := c.ClientAt(t, c.Endpoints()[0])
			fill(bounded(t), t, client)
			require.NoError(t, list(bounded(t), client))
		})
	}
}
