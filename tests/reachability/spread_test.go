package reachability

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/host"
	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const spreadClients = 12

// Quiet watches must survive a move although the last revision that their clients know is compacted.
func TestStreamsMoveBetweenProxies(t *testing.T) {
	for _, secure := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("tls=", secure), func(t *testing.T) {
			c := framework.Split(t, framework.Options{Args: []string{"--spread-streams"}, TLS: secure})
			b := startBalanced(t, c)
			b.compact(t)
			b.used.Store(2)
			require.Eventually(t, func() bool {
				return min(opened(t, c, "proxy2", "Watch"), opened(t, c, "proxy2", "LeaseKeepAlive")) >= spreadClients/4
			}, 2*time.Minute, time.Second)
			require.Positive(t, b.check(t))

			dials := b.dials.Load()
			time.Sleep(time.Minute)
			require.Equal(t, dials, b.dials.Load(), "balanced proxies move streams")

			b.compact(t)
			c.Kill(t, "proxy2", syscall.SIGTERM)
			require.Positive(t, b.check(t))
		})
	}
}

func TestMovedWatchesGetNoNeedlessNotification(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Args: []string{"--spread-streams"}})
		b := startBalanced(t, c)
		b.compact(t)
		b.check(t) // now the clients know a later revision
		b.used.Store(2)
		require.Eventually(t, func() bool { return opened(t, c, "proxy2", "Watch") > 0 }, 2*time.Minute, time.Second)
		require.Zero(t, b.check(t))
	})
}

// clientv3 resumes a watch that has had no event at the last revision before that watch.
func TestMovedWatchesGetNoEarlierEvent(t *testing.T) {
	for name, last := range map[string]clientv3.Op{
		"put":         clientv3.OpPut("quiet", ""),
		"delete":      clientv3.OpDelete("quiet"),
		"another key": clientv3.OpPut("other", ""),
	} {
		sim.Run(t, name, func(t *testing.T) {
			c := framework.Split(t, framework.Options{Args: []string{"--spread-streams"}})
			b := startBalanced(t, c, clientv3.OpPut("quiet", ""), last)
			b.used.Store(2)
			moved := func() bool { return opened(t, c, "proxy2", "Watch") > 0 }
			require.Eventually(t, moved, 2*time.Minute, time.Second)
			require.Equal(t, string(last.KeyBytes()) == "quiet", b.check(t) > 0, "whether notifications were sent")
		})
	}
}

// The stream has just been opened, and its client keeps creating other watches.
func TestDrainedWatchGetsNoEarlierEvent(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Args: []string{"--spread-streams"}})
		b := startBalanced(t, c, clientv3.OpPut("quiet", ""))
		b.writer = c.ClientAt(t, c.Endpoints()[1])
		var creating sync.WaitGroup
		creating.Go(func() {
			for range 200 {
				created := <-b.last.Watch(t.Context(), "other", clientv3.WithCreatedNotify())
				assert.True(t, created.Created)
				time.Sleep(20 * time.Millisecond)
			}
		})
		defer creating.Wait()
		b.used.Store(2)
		c.Kill(t, "proxy1", syscall.SIGTERM)
		require.Positive(t, b.check(t))
	})
}

func TestProxyWithoutSpreadingHasNoShare(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Extra: map[string][]string{"proxy1": {"--spread-streams"}}})
		b := startBalanced(t, c)
		time.Sleep(time.Minute)
		require.EqualValues(t, spreadClients, b.dials.Load())
	})
}

// balanced are clients with a watch and a lease each, whose connections go to the first proxies in turn.
type balanced struct {
	used, dials  atomic.Int64
	writer, last *clientv3.Client
	watches      []clientv3.WatchChan
}

func startBalanced(t *testing.T, c *framework.Cluster, earlier ...clientv3.Op) *balanced {
	t.Helper()
	b := &balanced{writer: c.ClientAt(t, c.Endpoints()[0])}
	b.used.Store(1)
	for _, op := range earlier {
		_, err := b.writer.Do(bounded(t), op)
		require.NoError(t, err)
	}
	from := host.Current()
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return from.Dial(ctx, "tcp", framework.HostPort(t, c.Endpoints()[b.dials.Add(1)%b.used.Load()]))
	})
	for range spreadClients {
		client := c.ClientWith(t, []grpc.DialOption{dialer}, c.Endpoints()[0])
		lease, err := client.Grant(bounded(t), 5)
		require.NoError(t, err)
		_, err = client.KeepAlive(t.Context(), lease.ID)
		require.NoError(t, err)
		b.last = client
		b.watches = append(b.watches, client.Watch(t.Context(), "quiet"))
	}
	return b
}

// compact compacts beyond the last event of the watches.
func (b *balanced) compact(t *testing.T) {
	t.Helper()
	for range 3 {
		put, err := b.writer.Put(bounded(t), "other", "")
		require.NoError(t, err)
		time.Sleep(time.Second) // the hubs must get the revision before the next compaction
		_, err = b.writer.Compact(bounded(t), put.Header.Revision)
		require.NoError(t, err)
	}
}

// check checks that all leases outlive their TTL, and that the next event of each watch is a new put.
func (b *balanced) check(t *testing.T) (notifications int) {
	t.Helper()
	time.Sleep(timeout)
	leases, err := b.writer.Leases(bounded(t))
	require.NoError(t, err)
	require.Len(t, leases.Leases, spreadClients)
	put, err := b.writer.Put(bounded(t), "quiet", "")
	require.NoError(t, err)
	for _, watch := range b.watches {
		response := <-watch
		for ; response.IsProgressNotify(); response = <-watch {
			notifications++
		}
		require.NoError(t, response.Err())
		require.Len(t, response.Events, 1)
		require.Equal(t, put.Header.Revision, response.Events[0].Kv.ModRevision)
	}
	return notifications
}

// opened returns the number of streams that a proxy has served since its start.
func opened(t *testing.T, c *framework.Cluster, proxy, method string) int {
	t.Helper()
	service := map[string]string{"Watch": "Watch", "LeaseKeepAlive": "Lease"}[method]
	const series = `grpc_server_started_total{grpc_method=%q,grpc_service="etcdserverpb.%s",grpc_type="bidi_stream"}`
	return int(harness.Metric(t, c, proxy, fmt.Sprintf(series, method, service)))
}
