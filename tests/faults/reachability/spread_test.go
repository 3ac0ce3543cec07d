package reachability

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	spreadClients = 12
	spreadKey     = "watched"
)

func spreading(t *testing.T, secure bool) *framework.Cluster {
	t.Helper()
	return framework.Split(t, framework.Options{Args: []string{"--spread-streams"}, TLS: secure})
}

func TestStreamsMoveBetweenProxies(t *testing.T) {
	for _, secure := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("tls=", secure), func(t *testing.T) {
			c := spreading(t, secure)
			b := startBalanced(t, c)
			b.compact(t)
			b.used.Store(2)
			b.deliver(t, time.Minute)
			for _, method := range []string{"Watch", "LeaseKeepAlive"} {
				require.GreaterOrEqual(t, opened(t, c, "proxy2", method), spreadClients/4, method)
			}

			dials := b.dials.Load()
			b.deliver(t, time.Minute)
			require.Equal(t, dials, b.dials.Load(), "balanced proxies move streams")

			c.Kill(t, "proxy2", syscall.SIGTERM)
			b.check(t)
		})
	}
}

// clientv3 would resume these watches at a compacted revision, or at the put that came before them.
func TestQuietWatchesStay(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		sim.Run(t, fmt.Sprint("compacted=", compacted), func(t *testing.T) {
			c := spreading(t, false)
			b := startBalanced(t, c, clientv3.OpPut(spreadKey, ""))
			if compacted {
				b.deliver(t, time.Second)
				b.compact(t)
			}
			b.used.Store(2)
			time.Sleep(time.Minute)
			require.Zero(t, opened(t, c, "proxy2", "Watch"))
			require.Positive(t, opened(t, c, "proxy2", "LeaseKeepAlive"))
			b.check(t)
		})
	}
}

// These streams are never opened again, so the test fails if one of them ends.
func TestStreamsStayIfTheirProgramCouldNotice(t *testing.T) {
	version := rpctypes.MetadataClientAPIVersionKey
	for name, test := range map[string]struct {
		headers      []string
		watchID, ttl int64
		expiredToken bool
	}{
		"another client":           {ttl: 60},
		"own ID and short TTL":     {headers: []string{version, "3.7"}, watchID: 7, ttl: 3},
		"a token that has expired": {headers: []string{version, "3.7"}, ttl: 60, expiredToken: true},
	} {
		sim.Run(t, name, func(t *testing.T) {
			secret := filepath.Join(t.TempDir(), "secret")
			require.NoError(t, os.WriteFile(secret, []byte(strings.Repeat("s", 32)), 0o600))
			jwt := []string{"--bcrypt-cost=4", "--auth-token=jwt,sign-method=HS256,ttl=5s,priv-key=" + secret}
			c := framework.Split(t, framework.Options{
				Args: []string{"--spread-streams"}, Extra: map[string][]string{"n1": jwt, "n2": jwt, "n3": jwt},
			})
			writer := c.Client(t)
			ctx := metadata.AppendToOutgoingContext(t.Context(), test.headers...)
			if test.expiredToken {
				harness.EnableAuth(t, writer, "secret")
				login, err := writer.Authenticate(ctx, "root", "secret")
				require.NoError(t, err)
				ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, login.Token)
				writer = harness.Login(t, "root", "secret", c.Endpoints()...)
			}
			lease, err := writer.Grant(bounded(t), test.ttl)
			require.NoError(t, err)
			conn := c.Conn(t, c.Endpoints()[0])
			watches := make([]pb.Watch_WatchClient, spreadClients)
			keepAlives := make([]pb.Lease_LeaseKeepAliveClient, spreadClients)
			for i := range watches {
				watches[i] = plainWatch(ctx, t, conn, test.watchID)
				keepAlives[i], err = pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
				require.NoError(t, err)
			}
			for range 40 {
				_, err = writer.Put(bounded(t), spreadKey, "")
				require.NoError(t, err)
				for i := range watches {
					require.NoError(t, watches[i].RecvMsg(&pb.WatchResponse{}))
					require.NoError(t, keepAlives[i].Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}))
					require.NoError(t, keepAlives[i].RecvMsg(&pb.LeaseKeepAliveResponse{}))
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// As in etcd, a watch gets its events and nothing else until the connection is closed.
func TestAStoppingProxyServesItsWatchesToTheEnd(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{Args: []string{"--spread-streams", "--drain-timeout=5s"}})
		writer := c.ClientAt(t, c.Endpoints()[1])
		_, err := writer.Put(bounded(t), spreadKey, "")
		require.NoError(t, err)
		watch := plainWatch(t.Context(), t, c.ClientAt(t, c.Endpoints()[0]).ActiveConnection(), 0)
		c.Kill(t, "proxy1", syscall.SIGTERM)
		time.Sleep(3 * time.Second)
		_, err = writer.Put(bounded(t), spreadKey, "")
		require.NoError(t, err)
		response, err := watch.Recv()
		require.NoError(t, err)
		require.Len(t, response.Events, 1)
		_, err = watch.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err))
	})
}

// plainWatch returns a stream whose watch of spreadKey has been created.
func plainWatch(ctx context.Context, t *testing.T, conn *grpc.ClientConn, id int64) pb.Watch_WatchClient {
	t.Helper()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	require.NoError(t, err)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(spreadKey), WatchId: id}}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))
	require.NoError(t, stream.RecvMsg(&pb.WatchResponse{}))
	return stream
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
	used, dials atomic.Int64
	writer      *clientv3.Client
	watches     []clientv3.WatchChan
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
		b.watches = append(b.watches, client.Watch(t.Context(), spreadKey))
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
func (b *balanced) check(t *testing.T) {
	t.Helper()
	time.Sleep(timeout)
	leases, err := b.writer.Leases(bounded(t))
	require.NoError(t, err)
	require.Len(t, leases.Leases, spreadClients)
	b.deliver(t, time.Second)
}

// deliver makes a put each second, which must be the next response of every watch.
func (b *balanced) deliver(t *testing.T, duration time.Duration) {
	t.Helper()
	for range duration / time.Second {
		put, err := b.writer.Put(bounded(t), spreadKey, "")
		require.NoError(t, err)
		for _, watch := range b.watches {
			response := <-watch
			require.NoError(t, response.Err())
			require.Len(t, response.Events, 1)
			require.Equal(t, put.Header.Revision, response.Events[0].Kv.ModRevision)
		}
		time.Sleep(time.Second)
	}
}

// opened returns the number of streams that a proxy has served since its start.
func opened(t *testing.T, c *framework.Cluster, proxy, method string) int {
	t.Helper()
	service := map[string]string{"Watch": "Watch", "LeaseKeepAlive": "Lease"}[method]
	const series = `grpc_server_started_total{grpc_method=%q,grpc_service="etcdserverpb.%s",grpc_type="bidi_stream"}`
	return int(harness.Metric(t, c, proxy, fmt.Sprintf(series, method, service)))
}
