package overload

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// flood starts puts of new keys without waiting for the answers to earlier ones.
type flood struct {
	conns      []*grpc.ClientConn
	valueBytes int

	started int
	puts    sync.WaitGroup
	// failed counts the errors other than a refusal.
	served, refused, failed atomic.Int64
}

func newFlood(t *testing.T, c *framework.Cluster, process string, connections, valueBytes int) *flood {
	t.Helper()
	f := &flood{valueBytes: valueBytes}
	for range connections {
		conn := c.Conn(t, c.ClientURL(process))
		_, err := pb.NewKVClient(conn).Range(bounded(t), &pb.RangeRequest{Key: item(0), Serializable: true})
		require.NoError(t, err)
		f.conns = append(f.conns, conn)
	}
	t.Cleanup(f.puts.Wait)
	return f
}

// noise is the source of values that do not compress.
var noise = sync.OnceValue(func() []byte {
	data := make([]byte, 4<<20)
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	return data
})

// start starts puts on each connection in turn.
func (f *flood) start(ctx context.Context, puts int) {
	for range puts {
		kv := pb.NewKVClient(f.conns[f.started%len(f.conns)])
		offset := f.started * f.valueBytes % (len(noise()) - f.valueBytes)
		request := &pb.PutRequest{Key: fmt.Append(nil, "flood/", f.started), Value: noise()[offset:][:f.valueBytes]}
		f.started++
		f.puts.Go(func() {
			_, err := kv.Put(ctx, request, grpc.MaxRetryRPCBufferSize(0))
			switch {
			case err == nil:
				f.served.Add(1)
			case isRefusal(err):
				f.refused.Add(1)
			default:
				f.failed.Add(1)
			}
		})
	}
}

func isRefusal(err error) bool {
	return status.Convert(err).Message() == rpctypes.ErrTooManyRequests.Error()
}

// behindThinLink starts the split system with a limit on the memory of proxy1, and on its link to each node.
func behindThinLink(t *testing.T, limit string, bytesPerSecond int) *framework.Cluster {
	t.Helper()
	network := relay.New()
	t.Cleanup(network.Close)
	c := framework.Split(t, framework.Options{Via: func(tb testing.TB, name string, port int) int {
		tb.Helper()
		via, err := network.Listen(tb.Context(), name, fmt.Sprint("127.0.0.1:", port))
		require.NoError(tb, err)
		return via
	}})
	for _, node := range []string{"n1", "n2", "n3"} {
		network.Inject(relay.Fault{From: "proxy1", To: node, BytesPerSecond: bytesPerSecond})
	}
	return withLimit(t, c, limit, "proxy1")
}

// liveMiB returns the memory of a simulated world without its garbage. That includes the clients.
func liveMiB() int {
	heap := liveHeap()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return (int(heap) + int(stats.StackInuse)) >> 20
}

// The member and its clients together must grow by less than the member's limit.
func TestAFloodOfWritesTakesBoundedMemory(t *testing.T) {
	const limitMiB, putsPerSecond, seconds = 128, 800, 12
	limit := fmt.Sprint(limitMiB, "MiB")
	for name, start := range map[string]func(*testing.T) *framework.Cluster{
		"slow disk": func(t *testing.T) *framework.Cluster {
			c := withLimit(t, framework.Standalone(t, framework.Options{}), limit, "s1")
			disk := world.Current().Machine("s1")
			disk.SetSyncTime(1500 * time.Millisecond)
			t.Cleanup(func() { disk.SetSyncTime(time.Millisecond) })
			return c
		},
		"no leader": func(t *testing.T) *framework.Cluster {
			c := withLimit(t, framework.StandaloneCluster(t, framework.Options{}), limit, "s1")
			c.Kill(t, "s2", os.Kill)
			c.Kill(t, "s3", os.Kill)
			return c
		},
	} {
		for _, connections := range []int{1, 400} {
			sim.Run(t, fmt.Sprint(name, " on ", connections), func(t *testing.T) {
				debug.SetMemoryLimit(math.MaxInt64) // that of the whole world
				f := newFlood(t, start(t), "s1", connections, 8000)
				before := liveMiB()
				for range seconds {
					f.start(bounded(t), putsPerSecond)
					time.Sleep(time.Second)
				}
				grown := liveMiB() - before
				t.Logf("grown by %d MiB; %d served, %d refused", grown, f.served.Load(), f.refused.Load())
				require.Less(t, grown, limitMiB)
				require.Positive(t, f.refused.Load())
			})
		}
	}
}

func TestAFloodOfWritesOnASlowDiskEndsNoLease(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		debug.SetMemoryLimit(math.MaxInt64) // that of the whole world
		const ttl, putsPerSecond = 10, 400
		c := withLimit(t, framework.Standalone(t, framework.Options{}), "218MiB", "s1")
		client := c.ClientAt(t, c.ClientURL("s1"))
		lease, err := client.Grant(t.Context(), ttl)
		require.NoError(t, err)
		renewals, err := client.KeepAlive(t.Context(), lease.ID)
		require.NoError(t, err)
		disk := world.Current().Machine("s1")
		disk.SetSyncTime(1500 * time.Millisecond)
		defer disk.SetSyncTime(time.Millisecond)

		f := newFlood(t, c, "s1", 40, 8000)
		for second := range 4 * ttl {
			f.start(bounded(t), putsPerSecond)
			time.Sleep(time.Second)
			select {
			case _, alive := <-renewals:
				require.True(t, alive, "the client gave up after %d s", second)
			default:
			}
		}
		require.Positive(t, f.refused.Load())
	})
}

// The link would need 23 s for the whole burst.
func TestABurstOfWritesDelaysNoKeepAliveOnItsConnection(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		debug.SetMemoryLimit(math.MaxInt64) // that of the whole world
		const ttl = 10
		c := behindThinLink(t, "256MiB", 25_000_000/8)
		client := c.ClientAt(t, c.ClientURL("proxy1"))
		other := c.ClientAt(t, c.ClientURL("proxy2"))
		lease, err := client.Grant(t.Context(), ttl)
		require.NoError(t, err)
		watch := client.Watch(t.Context(), "live", clientv3.WithCreatedNotify())
		require.True(t, (<-watch).Created)

		f := &flood{conns: []*grpc.ClientConn{client.ActiveConnection()}, valueBytes: 15_000}
		f.start(bounded(t), 4800)
		for range ttl + 2 {
			time.Sleep(time.Second)
			began := time.Now()
			_, err = client.KeepAliveOnce(bounded(t), lease.ID)
			require.NoError(t, err)
			_, err = other.Put(bounded(t), "live", "")
			require.NoError(t, err)
			require.Len(t, (<-watch).Events, 1)
			require.Less(t, time.Since(began), time.Second)
		}
		f.puts.Wait()
		require.Zero(t, f.failed.Load())
		require.Greater(t, f.served.Load(), int64(2000), "the writes that fit wait for their turn")
		stored, err := other.Get(bounded(t), "flood/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(t, err)
		require.Equal(t, f.served.Load(), stored.Count, "a refused write has no effect")
	})
}

func TestABurstDoesNotGetAnotherProgramOfTheUserRefused(t *testing.T) {
	sim.Run(t, "standalone", func(t *testing.T) {
		c := withLimit(t, framework.Standalone(t, framework.Options{Args: []string{"--bcrypt-cost=4"}}), "64MiB", "s1")
		harness.EnableAuth(t, c.Client(t), "secret")
		quiet := harness.Login(t, "root", "secret", c.Endpoints()...)
		busy := harness.Login(t, "root", "secret", c.Endpoints()...)
		world.Current().Machine("s1").SetSyncTime(100 * time.Millisecond)
		f := &flood{conns: []*grpc.ClientConn{busy.ActiveConnection()}, valueBytes: 12_000}
		for range 3 {
			f.start(t.Context(), 1500)
			time.Sleep(20 * time.Millisecond)
			_, err := quiet.Put(bounded(t), "quiet", "v")
			require.NoError(t, err)
		}
		f.puts.Wait()
		require.Positive(t, f.refused.Load(), "the burst has filled the queue")
		require.Zero(t, f.failed.Load())
	})
}
